// Connects Jedis to stint in Redis Cluster mode. Replace the three addresses with your nodes' --cluster-addr.
// See docs/reference/redis-clients.md#redis-cluster.
import java.time.Duration;
import java.util.Set;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;

public class JedisSettings {
    public static RedisClusterClient connectToStint(String password) {
        return RedisClusterClient.builder()
            .nodes(Set.of(new HostAndPort("127.0.0.1", 7391), new HostAndPort("127.0.0.1", 7392), new HostAndPort("127.0.0.1", 7393)))
            .clientConfig(DefaultJedisClientConfig.builder().password(password).timeoutMillis(1000).build())
            .topologyRefreshPeriod(Duration.ofSeconds(1)) // finds new leaders and shards
            .maxAttempts(1) // a retry could count twice
            .build(); // fails if stint is down: try again
    }
}
