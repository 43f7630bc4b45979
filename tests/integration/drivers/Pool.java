// An application on HikariCP. lib/features/frameworks.py describes the arguments and the output.
import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

public class Pool {
    static final int PAUSE_MS = 200;

    static void transaction(HikariDataSource pool, long n) throws SQLException {
        try (Connection conn = pool.getConnection();
             PreparedStatement insert = conn.prepareStatement("INSERT INTO t VALUES (?)");
             PreparedStatement select = conn.prepareStatement("SELECT name FROM item WHERE id = ?")) {
            conn.setAutoCommit(false);
            insert.setLong(1, n);
            insert.executeUpdate();
            select.setInt(1, 1);
            ResultSet rows = select.executeQuery();
            if (!rows.next() || !rows.getString(1).equals("tea"))
                throw new SQLException("the item is missing");
            conn.commit();
        }
    }

    public static void main(String[] args) throws InterruptedException, SQLException {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl(args[0]);
        pool.setMaximumPoolSize(2);
        if (args.length > 2) {
            try (pool; Connection conn = pool.getConnection(); Statement statement = conn.createStatement()) {
                statement.execute("ALTER TABLE item ALTER name TYPE varchar(" + args[1] + ")");
            }
            return;
        }
        for (long n = Long.parseLong(args[1]);; n++) {
            try {
                transaction(pool, n);
                System.out.println("commit " + System.currentTimeMillis() + " " + n);
            } catch (SQLException | RuntimeException e) {
                String text = e + " " + e.getCause();
                System.out.println("error " + System.currentTimeMillis() + " " + text.replace('\n', ' '));
            }
            Thread.sleep(PAUSE_MS);
        }
    }
}
