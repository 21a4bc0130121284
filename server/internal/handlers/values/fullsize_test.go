//go:build integration && !race

package values_test

import (
	"strings"
	"testing"
)

// TestSeveralKeysAreSetTogetherOrNotAtAll lacks memory for the last one.
func TestSeveralKeysAreSetTogetherOrNotAtAll(t *testing.T) {
	run := newNode(t, 0)
	large := strings.Repeat("x", maxMemory/4)
	run(words("SET", "a", "1"))
	for _, command := range []string{"MSET", "MSETNX"} {
		if got := run(words(command, "b", "2", "c", large, "d", large, "e", large, "f", large)); !strings.HasPrefix(got, "-OOM") {
			t.Errorf("%s: %.100q", command, got)
		}
	}
	const script = "redis.call('SET', 'a', 2) redis.pcall('MSET', 'a', 3, 'b', 3, 'c', ARGV[1], 'd', ARGV[1], 'e', ARGV[1], 'f', ARGV[1]) return redis.call('GET', 'a')"
	if got := run(words("EVAL", script, "0", large)); got != "$1\r\n2\r\n" {
		t.Errorf("EVAL: %.100q", got)
	}
	if got := run(words("EXISTS", "a", "b", "c", "d", "e", "f")); got != ":1\r\n" {
		t.Errorf("%s keys are there", got)
	}
}
