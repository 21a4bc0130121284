//go:build !unix

package testnet

import "testing"

// Addr ends the test: ports can be reserved only on Unix.
func Addr(t testing.TB) string {
	t.Helper()
	t.Fatal("this test needs a reserved port, and so a Unix system")
	return ""
}
