// Package conn sends the client's commands to one node through go-redis. It dials, and lets concurrent calls share
// pipelines. It never resends a command that may have been applied: retries, failover between nodes and the circuit
// breaker belong to package client, whose send_ tests also cover this package.
//
//	link.go      Link, which sends to one node; which commands share a pipeline
//	batcher.go   starting and sending a shared pipeline, and load shedding
//	attempt.go   Attempt, the result of sending a command once
//	dial.go      Dialer: TCP, Unix sockets, TLS and the options of the pool
//	hello.go     HELLO on a new connection
//	errors.go    timeouts, authentication failures, and whether a failed command may have been applied
package conn
