-- Warehouse, district, customer.
UPDATE next_order n SET o = o + 1
FROM warehouse w, district d, customer c
WHERE (n.w, n.d) = ($1, $2) AND w.w = $1 AND (d.w, d.d) = ($1, $2)
    AND (c.w, c.d, c.c) = ($1, $2, $3)
RETURNING n.o - 1, w.tax, d.tax, c.last, c.credit, c.discount
