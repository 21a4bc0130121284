// Calls LIMIT through Lettuce for each key that it reads.
import io.lettuce.core.*;
import io.lettuce.core.api.sync.*;
import io.lettuce.core.codec.*;
import io.lettuce.core.output.*;
import io.lettuce.core.protocol.*;
import io.lettuce.core.resource.*;
import io.netty.channel.*;
import java.time.Duration;
import java.util.*;

class Main {
    public static void main(String[] args) {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        String password = System.getenv("PASSWORD");
        RedisCommands<String, String> stint = null; // DOCUMENTED
        for (Scanner keys = new Scanner(System.in); keys.hasNextLine();) {
            String key = keys.nextLine();
            try {
                stint.dispatch(() -> "LIMIT".getBytes(), new ArrayOutput<>(StringCodec.UTF8),
                    new CommandArgs<>(StringCodec.UTF8).add("api").add(key));
                System.out.println("ok");
            } catch (RuntimeException error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }
}
