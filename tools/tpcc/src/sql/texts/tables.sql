-- The partitions of the typed tables. w, d, c, o and i are warehouse, district, customer, order
-- and item. Free space in the tables that change keeps their updates out of the indexes.
CREATE SCHEMA tpcc;
SET search_path = tpcc;

CREATE TABLE warehouse (
    w int, name text, tax int, street_1 text, street_2 text, city text, state text, zip text
);
CREATE TABLE warehouse_ytd (w int, ytd bigint) WITH (fillfactor = 10);
CREATE TABLE district (
    w int, d int, name text, tax int, street_1 text, street_2 text, city text, state text, zip text
);
CREATE TABLE district_ytd (w int, d int, ytd bigint) WITH (fillfactor = 10);
CREATE TABLE next_order (w int, d int, o int) WITH (fillfactor = 10);
CREATE TABLE customer (
    w int, d int, c int, first text COLLATE "C", middle text, last text COLLATE "C",
    phone text, since timestamptz, credit text, credit_limit bigint, discount int,
    street_1 text, street_2 text, city text, state text, zip text
);
CREATE TABLE account (
    w int, d int, c int, balance bigint, ytd_payment bigint, payment_count int, delivery_count int
) WITH (fillfactor = 80);
CREATE TABLE customer_data (w int, d int, c int, data text) WITH (fillfactor = 80);
CREATE TABLE history (
    w int, d int, c int, paid_w int, paid_d int, date timestamptz, amount bigint, data text
);
CREATE TABLE orders (
    w int, d int, o int, c int, entry_date timestamptz, carrier int, line_count int,
    is_all_local bool
) WITH (fillfactor = 80);
CREATE TABLE new_order (w int, d int, o int);
CREATE TABLE order_line (
    w int, d int, o int, number int, i int, supply_w int, delivery_date timestamptz, quantity int,
    amount bigint, district_info text
) WITH (fillfactor = 80);
CREATE TABLE item (i int, image int, name text, price bigint, data text);
CREATE TABLE stock (
    w int, i int, quantity int, ytd int, order_count int, remote_count int
) WITH (fillfactor = 80);
CREATE TABLE stock_info (w int, i int, district_info text[], data text);
