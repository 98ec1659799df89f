-- Warehouse, district, threshold. The array keeps the planner from scanning all of the stock.
SELECT count(*) FROM stock
WHERE w = $1 AND quantity < $3 AND i = ANY (ARRAY(
    SELECT l.i FROM next_order n JOIN order_line l USING (w, d)
    WHERE (w, d) = ($1, $2) AND l.o >= n.o - 20 AND l.o < n.o
))
