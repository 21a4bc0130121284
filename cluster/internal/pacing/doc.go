// Package pacing delays the requests of a Raft leader that no commit waits for, so that fewer of them are sent. On a
// lightly loaded cluster, waking for a request and syncing it cost far more than the entries in it.
//
//   - A commit needs only a majority. The fastest followers that complete one are eager, and get each entry at once.
//     The other voters are spares, and get entries in batches.
//   - An idle leader repeats its commit index less often than Raft does.
//   - A heartbeat waits while the follower acknowledges appends, which tell both sides as much.
//
// Pacing only blocks the goroutine that is about to send, and always for a bounded time. It never drops, changes or
// acknowledges a request. So to Raft it is a slow link, which cannot affect safety.
//
//	pacer.go     when pacing is on, and how a goroutine is held
//	commit.go    suspends pacing for an urgent or late commit
//	follower.go  the three kinds of delay
//	ranking.go   which followers are eager
package pacing
