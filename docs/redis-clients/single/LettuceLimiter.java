// Checks a request with Lettuce, at one address of stint. Share one instance per process.
// See docs/reference/redis-clients.md#one-address.
import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.output.ArrayOutput;
import io.lettuce.core.protocol.CommandArgs;
import java.time.Duration;
import java.util.List;

public class LettuceLimiter {
    public record Decision(boolean allowed, long waitMs) {}

    private final RedisCommands<String, String> stint;

    public LettuceLimiter() {
        RedisClient client = RedisClient.create("redis://localhost:6390");
        client.setOptions(ClientOptions.builder()
            .timeoutOptions(TimeoutOptions.enabled(Duration.ofSeconds(1)))
            .replayFilter(command -> true) // a retry could count twice
            .disconnectedBehavior(ClientOptions.DisconnectedBehavior.REJECT_COMMANDS) // fail fast while stint is down
            .build());
        stint = client.connect().sync(); // fails if stint is down: try again
    }

    public Decision check(String user) {
        List<Object> reply = stint.dispatch(() -> "LIMIT".getBytes(), new ArrayOutput<>(StringCodec.UTF8),
            new CommandArgs<>(StringCodec.UTF8).add("api").add(user));
        return new Decision((Long) reply.get(0) == 1, (Long) reply.get(3));
    }
}
