// Calls LIMIT through Jedis for each key that it reads.
import java.util.*;
import redis.clients.jedis.*;

class Main {
    public static void main(String[] args) {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        RedisSentinelClient stint = JedisSettings.connectToStint(System.getenv("PASSWORD"));
        for (Scanner keys = new Scanner(System.in); keys.hasNextLine();) {
            String key = keys.nextLine();
            try {
                stint.executeCommand(new CommandArguments(() -> "LIMIT".getBytes()).add("api").add(key));
                System.out.println("ok");
            } catch (RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }
}
