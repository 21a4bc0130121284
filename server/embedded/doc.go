// Package embedded runs a whole stint server inside a Go program. Applications may import it; the stint command does
// so too.
//
//	srv, err := embedded.Start(ctx, embedded.Config{Dir: "data"})
//	defer srv.Shutdown(ctx)
//	c, err := client.New(client.Options{Direct: srv})
//	r, err := c.Throttle(ctx, "alice", 20, "100/m")
//
// A server needs [Config.Dir] for its state, or [DurabilityNone] to keep it in memory only. This process can reach the
// server without any port:
//
//   - client.Options{Direct: srv} calls it without a connection, which is the fastest way;
//   - [Server.Dial] connects any Redis client;
//   - [Server.Handler] and [Server.AdminHandler] go on the program's own mux.
//
// With [Config.Raft], the replicas of an application form their own limiter cluster.
//
// After a fatal error, a server stops and closes [Server.Done], so watch that channel. A single node at the default
// durability survives a full disk: it decides from memory, and reports the failing flushes in its log and metrics.
//
// # Direct calls
//
// Direct calls need no password, and ACLs do not apply to them. They count in the metrics, INFO and the admin UI, but
// their durations are sampled, and SLOWLOG may omit their arguments.
//
// # Testing
//
// [Config.Now] lets a test refill a bucket without waiting. With a [Network] in memory, whole clusters run in the
// virtual time of [testing/synctest].
//
// # Effects on the process
//
// The package does not exit, handle signals or tune the Go runtime, and a process can run several servers. These things
// are shared with the application:
//
//   - Keys live on the Go heap, so GOGC and GOMEMLIMIT govern their overhead.
//   - The Prometheus client imports expvar, which registers /debug/vars on [net/http.DefaultServeMux]. grpc-go registers
//     /debug/requests and /debug/events there, unless the program is built with -tags grpcnotrace. Do not serve that
//     mux in public.
//   - time/tzdata is linked in, so that calendar quotas work without the system's time zones.
//   - Raft reports to the global sink of github.com/hashicorp/go-metrics, if the application sets one.
//   - The go_* and process_* metrics, the heap and RSS in INFO, and the bound on MULTI queues cover the whole process.
//
// No gRPC codec, compressor or Envoy message is registered, so the application can use any version of go-control-plane.
package embedded

import _ "time/tzdata" // every node must be able to load the time zones of stored calendar windows, even in an image without tzdata
