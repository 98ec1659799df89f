-- Warehouse, carrier, date, and the terminal's last delivered order in each district.
WITH oldest AS MATERIALIZED (
    SELECT d::int, (SELECT min(o) FROM new_order n WHERE (n.w, n.d) = ($1, t.d::int) AND n.o > t.o) o
    FROM unnest($4::int[]) WITH ORDINALITY AS t (o, d)
), taken AS (
    DELETE FROM new_order n USING oldest t WHERE (n.w, n.d, n.o) = ($1, t.d, t.o)
), carried AS (
    UPDATE orders o SET carrier = $2 FROM oldest t WHERE (o.w, o.d, o.o) = ($1, t.d, t.o)
    RETURNING o.d, o.o, o.c
), dated AS (
    UPDATE order_line l SET delivery_date = $3 FROM carried t WHERE (l.w, l.d, l.o) = ($1, t.d, t.o)
    RETURNING t.d, t.c, l.amount
), charged AS (
    UPDATE account a SET balance = balance + t.amount, delivery_count = delivery_count + 1
    FROM (SELECT d, c, sum(amount)::bigint AS amount FROM dated GROUP BY d, c) t
    WHERE (a.w, a.d, a.c) = ($1, t.d, t.c)
)
SELECT o FROM oldest ORDER BY d
