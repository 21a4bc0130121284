// Package failover is the failure detector: it notices that the leader is lost, and starts an election.
//
// Raft alone replaces a leader after two to three election timeouts: a follower checks for missing heartbeats only
// periodically, and rejects pre-votes until it has done so. The detector is faster, but only chooses when an
// election begins. Raft still guarantees safety, and Raft's timers are the fallback.
//
//	host.go      what the detector needs from its node
//	detector.go  probes a suspected leader, and notices a stalled one
//	poll.go      polls the other voters, and starts the election
//	ballot.go    the message of a poll, and who wins
package failover
