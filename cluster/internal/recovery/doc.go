// Package recovery decides whether a cluster that has lost its quorum may be shrunk to its survivors, and stores
// the request to do so. It needs no running Raft. Package cluster carries a request out.
//
// A new membership can be forced only while Raft is stopped. So a recovery is requested first, and carried out by
// the node's next start. That start discards a request that is old, or whose checks no longer hold, so that a
// forgotten request cannot split a cluster that has got its quorum back.
//
//	plan.go          the plan that the operator reads, and its recheck at the next start
//	safetychecks.go  when a recovery is rejected
//	survey.go        which other nodes respond, and where their logs end
//	log.go           the end of this node's log, and the members in it
//	request.go       the request on disk
//	peersfile.go     the peers file, which forces a request without the checks
package recovery
