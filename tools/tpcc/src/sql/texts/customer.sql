-- Begins a statement with the customer of warehouse $1 and district $2, by id $3 or last name $4.
WITH chosen AS MATERIALIZED (
    SELECT * FROM customer
    WHERE (w, d) = ($1, $2) AND c = coalesce($3::int, (
        SELECT (array_agg(c ORDER BY first, c))[(count(*) + 1) / 2]
        FROM customer WHERE (w, d, last) = ($1, $2, $4)
    ))
)
