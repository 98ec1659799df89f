-- An object of each kind, for migrations, metadata and dumps.
CREATE SCHEMA shop;
CREATE TYPE shop.state AS ENUM ('open', 'paid');
CREATE SEQUENCE shop.tickets START 10 INCREMENT 5;
CREATE TABLE shop.customers (
    id serial PRIMARY KEY, name varchar(20) COLLATE "C" NOT NULL UNIQUE, tags text[], facts jsonb
);
CREATE TABLE shop.orders (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    customer int REFERENCES shop.customers ON DELETE CASCADE DEFERRABLE,
    state shop.state DEFAULT 'open',
    price numeric(8, 2) CHECK (price > 0),
    tax numeric GENERATED ALWAYS AS (price * 0.2) STORED
);
CREATE INDEX ON shop.orders (customer DESC, price) WHERE state = 'open';
CREATE UNIQUE INDEX ON shop.customers (lower(name));
CREATE VIEW shop.totals AS
SELECT c.id, sum(price) FROM shop.orders JOIN shop.customers c ON c.id = customer GROUP BY c.id;
COMMENT ON TABLE shop.orders IS 'it''s sold';
COMMENT ON COLUMN shop.orders.price IS 'net';
INSERT INTO shop.customers VALUES (DEFAULT, E'é\t\\', '{a,NULL}', '{"a": [1.50]}');
INSERT INTO shop.orders (customer, price) VALUES (1, nextval('shop.tickets'));
