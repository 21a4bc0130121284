// Connects Jedis to stint in Sentinel mode. Replace the three addresses with those of your nodes.
// See docs/reference/redis-clients.md#sentinel.
import java.util.Set;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;

public class JedisSettings {
    public static RedisSentinelClient connectToStint(String password) {
        return RedisSentinelClient.builder()
            .masterName("mymaster")
            .sentinels(Set.of(new HostAndPort("127.0.0.1", 6391), new HostAndPort("127.0.0.1", 6392), new HostAndPort("127.0.0.1", 6393)))
            .clientConfig(DefaultJedisClientConfig.builder().password(password).timeoutMillis(1000).build())
            .sentinelClientConfig(DefaultJedisClientConfig.builder().password(password).timeoutMillis(250).build())
            .build(); // fails if stint is down: try again
    }
}
