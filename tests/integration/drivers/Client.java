// An application on JDBC. lib/features/drivers.py describes the arguments and the output.
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.Properties;

public class Client {
    static final int PAUSE_MS = 50;

    public static void main(String[] args) throws InterruptedException {
        long n = Long.parseLong(args[1]);
        Properties login = new Properties();
        login.setProperty("password", System.getenv("PGPASSWORD"));
        while (true) {
            try (Connection conn = DriverManager.getConnection(args[0], login);
                 PreparedStatement insert = conn.prepareStatement("INSERT INTO t VALUES (?)")) {
                conn.setAutoCommit(false);
                while (true) {
                    insert.setLong(1, ++n);
                    insert.executeUpdate();
                    conn.commit();
                    System.out.println("commit " + System.currentTimeMillis() + " " + n);
                    Thread.sleep(PAUSE_MS);
                }
            } catch (SQLException e) {
                String text = e + " " + e.getCause();
                System.out.println("error " + System.currentTimeMillis() + " " + text.replace('\n', ' '));
            }
            Thread.sleep(PAUSE_MS);
        }
    }
}
