-- An array for each column. The keys ascend, so two orders never wait for each other.
UPDATE stock s
SET (quantity, ytd, order_count, remote_count) = (n.quantity, n.ytd, n.order_count, n.remote_count)
FROM unnest($1::int[], $2::int[], $3::int[], $4::int[], $5::int[], $6::int[])
    AS n (w, i, quantity, ytd, order_count, remote_count)
WHERE (s.w, s.i) = (n.w, n.i)
