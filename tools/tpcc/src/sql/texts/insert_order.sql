-- The order's key and columns, and an array for each column of its lines.
WITH entered AS (
    INSERT INTO orders VALUES ($1, $2, $3, $4, $5, NULL, $6, $7)
), queued AS (
    INSERT INTO new_order VALUES ($1, $2, $3)
)
INSERT INTO order_line
SELECT $1, $2, $3, number, i, supply_w, NULL, quantity, amount, district_info
FROM unnest($8::int[], $9::int[], $10::int[], $11::bigint[], $12::text[])
    WITH ORDINALITY AS line (i, supply_w, quantity, amount, district_info, number)
