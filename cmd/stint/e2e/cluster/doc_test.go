//go:build unix

// Package cluster proves the cluster from outside. It runs whole nodes under load, cuts and delays the network between
// them, crashes them, records every reply, and checks that the histories are linearizable under a model of each kind
// of limit.
//
// Most tests are simulated in virtual time. Real processes are for what only they show: kill -9 at any instruction,
// SIGSTOP, fsync, event loops and the command line.
//
// STINT_TEST_CLUSTER_SEED changes the random choices of the tests, and STINT_TEST_CLUSTER_SECONDS sets the seconds of load in
// each scenario. A seed does not fix the scheduling of goroutines or Raft's timeouts, so repeat it with -count. A failed
// test names the directories in which it keeps its histories and the logs of the nodes.
package cluster
