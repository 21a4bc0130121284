// Package testnet is the network of stint's tests: a simulated one in virtual time, and reserved ports on the real one.
// Applications must not import it, and no release promises its names.
//
// It is not under internal/ because the tests of server/embedded, client and cluster use it too. For the same reason
// it imports nothing of stint. Whole nodes on these networks are in cmd/stint/e2e/internal/harness.
package testnet
