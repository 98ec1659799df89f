-- Follows customer.sql. From $5 on: warehouse, district, amount, date, note.
, warehouse_paid AS (
    UPDATE warehouse_ytd SET ytd = ytd + $7 WHERE w = $5
), district_paid AS (
    UPDATE district_ytd SET ytd = ytd + $7 WHERE (w, d) = ($5, $6)
), booked AS (
    UPDATE account
    SET balance = balance - $7, ytd_payment = ytd_payment + $7, payment_count = payment_count + 1
    WHERE (w, d) = ($1, $2) AND c = (SELECT c FROM chosen)
    RETURNING balance
), noted AS (
    UPDATE customer_data SET data = left(c::text || $9::text || data, 500)
    WHERE (w, d) = ($1, $2) AND c = (SELECT c FROM chosen WHERE credit = 'BC')
    RETURNING data
), w AS (
    SELECT name, tax, street_1, street_2, city, state, zip FROM warehouse WHERE w = $5
), d AS (
    SELECT name, tax, street_1, street_2, city, state, zip FROM district WHERE (w, d) = ($5, $6)
), recorded AS (
    INSERT INTO history
    SELECT $1, $2, c, $5, $6, $8::timestamptz, $7, w.name || '    ' || d.name FROM chosen, w, d
)
SELECT w.*, d.*, chosen.*, balance, (SELECT left(data, 200) FROM noted) FROM w, d, chosen, booked
