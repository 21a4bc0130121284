// Checks a request with Jedis, at one address of stint. Share one instance per process.
// See docs/reference/redis-clients.md#one-address.
import java.util.List;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.RedisClient;

public class JedisLimiter {
    public record Decision(boolean allowed, long waitMs) {}

    private final RedisClient stint = RedisClient.builder()
        .hostAndPort("localhost", 6390)
        .clientConfig(DefaultJedisClientConfig.builder().timeoutMillis(1000).build())
        .build();

    public Decision check(String user) {
        List<?> reply = (List<?>) stint.executeCommand(
            new CommandArguments(() -> "LIMIT".getBytes()).add("api").add(user));
        return new Decision((Long) reply.get(0) == 1, (Long) reply.get(3));
    }
}
