// Package embedded runs a whole stint server inside a Go program. Applications may import it; the stint command does
// so too.
//
//	srv, err := embedded.Start(ctx, embedded.Config{Dir: "data"})
//	defer srv.Shutdown(ctx)
//	c, err := client.New(client.Options{Direct: srv})
//	r, err := c.Throttle(ctx, "alice", 20, "100/m")
//
// Without [Config.Dir] the state is in memory only. Without [Config.Addrs] only this process can reach the server:
//
//   - client.Options{Direct: srv} calls it without a connection, which is the fastest way;
//   - [Server.Dial] connects any Redis client;
//   - [Server.Handler] and [Server.AdminHandler] go on the program's own mux.
//
// With [Config.Raft], the replicas of an application form their own limiter cluster.
//
// The package does not exit, handle signals or tune the Go runtime, and a process can run several servers. A server
// that cannot go on stops and closes [Server.Done]: watch that channel.
package embedded

import _ "time/tzdata" // stored calendar windows must open on every node, also in an image without time zones
