import java.sql.*;

/** Writes to the tables of `schema.sql` through JDBC, and prints their metadata. */
class Jdbc {
    static void print(ResultSet rows, String... columns) throws SQLException {
        while (rows.next()) {
            for (String name : columns) System.out.print(rows.getObject(name) + "|");
            for (int at = 1; columns.length == 0 && at <= rows.getMetaData().getColumnCount(); at++)
                System.out.print(rows.getObject(at) + "|");
            System.out.println();
        }
    }

    public static void main(String[] arguments) throws SQLException {
        Connection db = DriverManager.getConnection(arguments[0]);
        db.setAutoCommit(false);
        PreparedStatement insert = db.prepareStatement(
            "INSERT INTO shop.orders (customer, price) VALUES (?, ?)", new String[] {"id", "tax"});
        for (int price = 1; price < 9; price++) {
            insert.setInt(1, 1);
            insert.setBigDecimal(2, new java.math.BigDecimal(price));
            insert.addBatch();
        }
        insert.executeBatch();
        print(insert.getGeneratedKeys());
        Statement query = db.createStatement();
        query.setFetchSize(3);
        print(query.executeQuery("SELECT * FROM shop.orders, shop.customers c ORDER BY 1, c.id"));

        DatabaseMetaData meta = db.getMetaData();
        print(meta.getSchemas(null, "shop"));
        print(meta.getTables(null, "shop", "%", null));
        print(meta.getColumns(null, "shop", "%", "%"));
        for (String table : new String[] {"customers", "orders"}) {
            print(meta.getPrimaryKeys(null, "shop", table));
            print(meta.getImportedKeys(null, "shop", table));
            print(meta.getExportedKeys(null, "shop", table));
            print(meta.getBestRowIdentifier(null, "shop", table, 0, true));
            print(meta.getIndexInfo(null, "shop", table, false, true),
                "INDEX_NAME", "NON_UNIQUE", "COLUMN_NAME", "ASC_OR_DESC", "FILTER_CONDITION");
        }
        print(meta.getFunctions(null, "shop", "%"));
        print(meta.getProcedures(null, "shop", "%"));
        print(meta.getTablePrivileges(null, "shop", "orders"), "PRIVILEGE");
        System.out.println(meta.getCatalogs().next() && meta.getTypeInfo().next());
        System.out.println(meta.getMaxTableNameLength() + " " + meta.getSQLKeywords().contains("ilike"));
        db.rollback();
    }
}
