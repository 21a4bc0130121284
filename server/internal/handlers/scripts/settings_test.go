package scripts_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// All lines run on one node, so a setting that outlives its script changes a later reply.
func TestFlagsAndJSONSettingsAreThoseOfRedis(t *testing.T) {
	file, err := os.ReadFile("testdata/redis-settings.tsv")
	if err != nil {
		t.Fatal(err)
	}
	n := newNode(t)
	_, lines, _ := strings.Cut(string(file), "\n")
	for line := range strings.Lines(lines) {
		var command, source, want string
		if _, err := fmt.Sscanf(line, "%s %q %q", &command, &source, &want); err != nil {
			t.Fatal(line, err)
		}
		if got := strings.ReplaceAll(n.do(2, command, source, "0"), shaOf(source), "SHA"); got != want {
			t.Errorf("%s %q\n got %q\nwant %q", command, source, got, want)
		}
	}
}

func TestUpstashShebangsAreAccepted(t *testing.T) {
	n := newNode(t)
	for _, line := range []string{"#!lua flags=allow-key-locking", "#!lua script_name=limit flags=allow-key-locking"} {
		if got := n.do(2, "EVAL", line+"\nreturn redis.call('SET', KEYS[1], 1)", "1", "k"); got != "+OK\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
}

func TestNoWritesCoversLimiterCommands(t *testing.T) {
	n := newNode(t)
	for _, call := range []string{
		"THROTTLE k 5 1/s", "LEAK k 5 1/s", "WINDOW k 5 1s", "REFUND k 1", "CL.THROTTLE k 5 1 1", "ACQUIRE k 5 1s", "RENEW k a 1s", "RELEASE k a",
		"LIMIT p k", "LIMITALL p k 1", "POLICY SET p token-bucket 5 1/s", "POLICY DEL p", "OVERRIDE SET p k BLOCK", "OVERRIDE DEL p k",
	} {
		words := append([]string{"EVAL", "#!lua flags=no-writes\nreturn redis.call(unpack(ARGV))", "0"}, strings.Fields(call)...)
		if got := n.do(2, words...); !strings.HasPrefix(got, "-ERR Write commands are not allowed") {
			t.Errorf("%s: %q", call, got)
		}
	}
}

func TestScriptsAtFullMemory(t *testing.T) {
	n := newNode(t)
	n.do(2, "ZADD", "z", "0", "old")
	n.ks.SetMaxMemory(n.ks.UsedMemory())
	for _, c := range []struct{ source, want string }{
		{"return redis.call('SET', 'a', 1)", "-OOM"},
		{"#!lua flags=allow-oom\nreturn redis.call('SET', 'a', 1)", "+OK"},
		{"#!lua flags=allow-oom\nreturn redis.call('LIMITALL', 'token-bucket:5:1/m', 'k', 1)[1]", ":1"},
		{"#!lua flags=allow-oom\nreturn redis.call('SETRANGE', 'b', 600000, 'x')", "-OOM"},
		{"#!lua\nreturn redis.call('SET', 'b', 1)", "-OOM"},
		{"#!lua\nredis.call('ZREMRANGEBYSCORE', 'z', 0, 0) for i = 1, 500 do redis.call('ZADD', 'z', i, i) end return redis.call('ZCARD', 'z')", ":500"},
	} {
		if got := n.do(2, "EVAL", c.source, "0"); !strings.HasPrefix(got, c.want) {
			t.Errorf("%q: %q, want %s", c.source, got, c.want)
		}
	}
}
