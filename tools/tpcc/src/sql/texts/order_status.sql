-- Follows customer.sql. Returns a row for each line.
, newest AS (
    SELECT * FROM orders WHERE (w, d) = ($1, $2) AND c = (SELECT c FROM chosen)
    ORDER BY o DESC LIMIT 1
)
SELECT i, supply_w, delivery_date, quantity, amount, district_info,
    first, middle, last, balance, o, c, entry_date, carrier, line_count, is_all_local
FROM chosen
JOIN account USING (w, d, c)
JOIN newest USING (w, d, c)
JOIN order_line USING (w, d, o)
ORDER BY number
