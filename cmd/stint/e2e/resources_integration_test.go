//go:build integration && unix

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// TestOutputBound sends what is answered by more than the bound, and by less.
func TestOutputBound(t *testing.T) {
	t.Parallel()
	s := start(t, "--max-output", "1MiB")
	c := s.Dial()
	small := strings.Repeat("x", 1000<<10)
	expect(t, c.Do("ECHO", small), small)
	c.Raw(command("ECHO", strings.Repeat("x", 1<<20)))
	c.Closed()
	large := strings.Repeat("x", 1<<20)
	expect(t, start(t).Dial().Do("ECHO", large), large)
}

// TestPipeliningMuchIsServed sends a long pipeline to its end before reading,
// from a client that reads at the same time as it writes.
func TestPipeliningMuchIsServed(t *testing.T) {
	t.Parallel()
	s := start(t)
	c := s.Dial()
	const n = 200_000
	text := []byte(strings.Repeat(command("THROTTLE", "k", "100000", "1/h"), n))
	sent := make(chan error, 1)
	go func() {
		_, err := c.Write(text)
		sent <- err
	}()
	allowed := 0
	for range n {
		if r, ok := c.Reply().([]any); ok && r[0] == int64(1) {
			allowed++
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
	if allowed != 100_000 {
		t.Errorf("%d of %d were allowed, want 100000", allowed, n)
	}
}

// TestMemoryLimitRefusesAndNeverEvicts fills the memory and sees that nothing
// admitted is forgotten.
func TestMemoryLimitRefusesAndNeverEvicts(t *testing.T) {
	t.Parallel()
	s := start(t, "--max-memory", "4MiB")
	c := s.Dial()
	full, last := false, 0
	for i := 0; i < 1_000_000 && !full; i += 1000 {
		var b strings.Builder
		for j := i; j < i+1000; j++ {
			b.WriteString(command("THROTTLE", fmt.Sprint("key:", j), "1", "1/h"))
		}
		c.Raw(b.String())
		for j := i; j < i+1000; j++ {
			switch r := c.Reply().(type) {
			case Error:
				if !strings.HasPrefix(string(r), "OOM ") {
					t.Fatal(r)
				}
				full = true
			default:
				if !full {
					last = j
				}
			}
		}
	}
	if !full || last < 10_000 {
		t.Fatalf("full: %v, after %d keys", full, last)
	}
	// What was refused first may have needed more than a large key does: where the index
	// has to grow depends on the hashes. Large keys take what is left, and then are refused.
	large, refusal := 0, any(nil)
	for ; large < 64; large++ {
		refusal = c.Do("THROTTLE", fmt.Sprint("large ", large, strings.Repeat("k", 4000)), "1", "1/h")
		if _, wrong := refusal.(Error); wrong {
			break
		}
	}
	expectError(t, refusal, "OOM ")
	for j := 0; j <= last; j += 97 {
		r := c.Do("THROTTLE", fmt.Sprint("key:", j), "1", "1/h")
		if all, ok := r.([]any); !ok || all[0] != int64(0) {
			t.Fatalf("key %d was admitted before and is again: %v", j, r)
		}
	}
	expect(t, c.Do("THROTTLE", "one more", "1", "1/h", "PEEK"), ints(1, 1, 1, 0, 0))
	expect(t, c.Do("DEL", "key:0"), int64(1))
}

func TestFullMemoryIsLoggedAndStillBlocks(t *testing.T) {
	t.Parallel()
	s := start(t, "--max-memory", "1MiB")
	c := s.Dial()
	expect(t, c.Do("POLICY", "SET", "api", "token-bucket", "5", "1/h"), "OK")
	for i := range 300 {
		c.Do("SET", fmt.Sprint(i), strings.Repeat("x", 4000))
	}
	s.AwaitLog("memory is full")
	for i := range 100 {
		expect(t, c.Do("OVERRIDE", "SET", "api", fmt.Sprint(i), "BLOCK"), "OK")
	}
	c.Do("FLUSHALL")
	s.AwaitLog("memory has room")
}
