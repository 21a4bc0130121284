// Connects Lettuce to stint in Redis Cluster mode. Replace the three addresses with your nodes' --cluster-addr.
// See docs/reference/redis-clients.md#redis-cluster.
import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisAdvancedClusterCommands;
import java.time.Duration;
import java.util.stream.Stream;

public class LettuceSettings {
    public static RedisAdvancedClusterCommands<String, String> connectToStint(String password) {
        RedisClusterClient client = RedisClusterClient.create(Stream.of(7391, 7392, 7393)
            .map(port -> RedisURI.Builder.redis("127.0.0.1", port).withPassword(password.toCharArray()).withTimeout(Duration.ofSeconds(1)).build())
            .toList());
        ClusterClientOptions.Builder options = ClusterClientOptions.builder()
            .topologyRefreshOptions(ClusterTopologyRefreshOptions.builder()
                .enablePeriodicRefresh(Duration.ofSeconds(1)).build()) // finds new leaders and shards
            .socketOptions(SocketOptions.builder().connectTimeout(Duration.ofMillis(250)).build())
            .timeoutOptions(TimeoutOptions.enabled(Duration.ofSeconds(1)))
            .disconnectedBehavior(ClientOptions.DisconnectedBehavior.REJECT_COMMANDS); // fail fast while stint is down
        options.replayFilter(command -> true); // a retry could count twice
        client.setOptions(options.build());
        return client.connect().sync(); // fails if stint is down: try again
    }
}
