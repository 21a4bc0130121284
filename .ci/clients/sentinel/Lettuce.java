// Calls LIMIT through Lettuce for each key that it reads.
import io.lettuce.core.api.sync.*;
import io.lettuce.core.codec.*;
import io.lettuce.core.output.*;
import io.lettuce.core.protocol.*;
import java.util.*;

class Main {
    public static void main(String[] args) {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        RedisCommands<String, String> stint = LettuceSettings.connectToStint(System.getenv("PASSWORD"));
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
