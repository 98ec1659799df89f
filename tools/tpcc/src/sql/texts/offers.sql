-- District, and the supplier and the item of each line.
SELECT image, name, price, item.data, quantity, ytd, order_count, remote_count,
    district_info[$1], stock_info.data
FROM unnest($2::int[], $3::int[]) WITH ORDINALITY AS wanted (w, i, number)
JOIN item USING (i)
JOIN stock USING (w, i)
JOIN stock_info USING (w, i)
ORDER BY number
