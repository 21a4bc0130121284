package scripts_test

import "testing"

// TestAScriptGetsNoIncompleteListOfKeys fails if a script goes on with the empty result of an attempt that has not
// locked the keys yet. These scripts would then exceed their memory.
func TestAScriptGetsNoIncompleteListOfKeys(t *testing.T) {
	n := newNode(t)
	n.do(2, "SET", "k", "1")
	n.do(2, "HSET", "hash", "f", "1")
	for _, found := range []string{
		"#redis.call('KEYS', 'k') == 1",
		"#redis.call('SCAN', 0)[2] == 2",
		"redis.call('DBSIZE') == 2",
		"redis.call('RANDOMKEY')",
		"redis.call('HLEN', 'hash') + redis.call('DBSIZE') == 3",
	} {
		script := "if " + found + " then return 1 end string.rep('x', 1e8)"
		if got := n.do(2, "EVAL", script, "0"); got != ":1\r\n" {
			t.Errorf("%s: %q", found, got)
		}
	}
}
