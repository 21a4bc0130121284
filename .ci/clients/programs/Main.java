// A web server that checks each request with a class of docs/redis-clients/single. .ci/programs chooses the class.
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;

class Main {
    public static void main(String[] args) throws Exception {
        var limiter = new JedisLimiter();
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 8000), 0);
        server.createContext("/", request -> {
            int status = 200;
            try {
                var decision = limiter.check("alice");
                if (!decision.allowed()) {
                    status = 429;
                    request.getResponseHeaders().set("Retry-After", "" + (decision.waitMs() + 999) / 1000);
                }
            } catch (RuntimeException error) {
                System.err.println("not limited: " + error);
            }
            request.sendResponseHeaders(status, -1);
            request.close();
        });
        server.start();
    }
}
