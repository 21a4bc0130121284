// A Spring filter that checks each request with stint. See docs/reference/frameworks.md#spring.
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.InetAddress;
import java.util.*;
import java.util.concurrent.*;
import org.springframework.stereotype.Component;
import org.springframework.web.filter.OncePerRequestFilter;
import redis.clients.jedis.*;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.util.Pool;

@Component
class Limited extends OncePerRequestFilter {
    private volatile Pool<Jedis> pool;

    Limited() {
        connect();
    }

    private static Pool<Jedis> createPool(JedisPoolConfig config) {
        return new JedisPool(config, new HostAndPort("127.0.0.1", 6390), clientConfig(1000));
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws ServletException, IOException {
        try {
            List<?> reply = check(address(request));
            List<?> headers = (List<?>) reply.get(1);
            for (int i = 0; i < headers.size(); i += 2) {
                response.setHeader(new String((byte[]) headers.get(i)), new String((byte[]) headers.get(i + 1)));
            }
            int status = ((Long) reply.get(0)).intValue();
            if (status != 200) {
                response.setStatus(status);
                response.getOutputStream().write((byte[]) reply.get(2));
                return;
            }
            Thread.sleep((Long) reply.get(3)); // the delay of a leaky bucket
        } catch (JedisException error) {
            logger.warn("not limited: " + error.getMessage());
        } catch (InterruptedException error) {
            throw new ServletException(error);
        }
        chain.doFilter(request, response);
    }

    private List<?> check(String key) {
        if (pool == null) throw new JedisException("not connected yet");
        try (Jedis stint = pool.getResource()) {
            return (List<?>) stint.sendCommand(() -> "CHECK".getBytes(), "api", key, "1");
        } catch (JedisException error) {
            pool.clear(); // the idle connections may be dead too
            throw error;
        }
    }

    private void connect() {
        JedisPoolConfig config = new JedisPoolConfig();
        config.setMaxTotal(200); // one for each of Tomcat's threads
        config.setMaxIdle(200);
        config.setJmxEnabled(false); // JMX would retain the pool of each failed attempt
        try {
            pool = createPool(config);
        } catch (JedisException error) { // a Sentinel pool throws while stint is down
            logger.warn("not connected: " + error.getMessage());
            CompletableFuture.delayedExecutor(1, TimeUnit.SECONDS).execute(this::connect);
        }
    }

    private static JedisClientConfig clientConfig(int timeoutMillis) {
        return DefaultJedisClientConfig.builder().password(System.getenv("STINT_REQUIREPASS")).timeoutMillis(timeoutMillis).build();
    }

    private static String address(HttpServletRequest request) throws IOException {
        InetAddress ip = InetAddress.getByName(request.getRemoteAddr());
        byte[] bytes = ip.getAddress();
        if (bytes.length == 4) return ip.getHostAddress();
        Arrays.fill(bytes, 8, 16, (byte) 0);
        return InetAddress.getByAddress(bytes).getHostAddress() + "/64";
    }
}
