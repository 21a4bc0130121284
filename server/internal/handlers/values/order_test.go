package values_test

import (
	"fmt"
	"strings"
	"testing"
)

// bulkStrings returns the bulk strings of a reply, separated by spaces, or the text of an error.
func bulkStrings(reply string) string {
	var texts []string
	for line := range strings.SplitSeq(strings.TrimSuffix(reply, "\r\n"), "\r\n") {
		if !strings.HasPrefix(line, "*") && !strings.HasPrefix(line, "$") {
			texts = append(texts, line)
		}
	}
	return strings.Join(texts, " ")
}

// The last command of each case has the reply of Redis 7.4.
func TestSmallHashesAndSetsHaveTheOrderOfRedis(t *testing.T) {
	const hash = "HSET k tokens 5 last 9 burst 1; "
	for _, c := range []struct{ commands, want string }{
		{hash + "HGETALL k", "tokens 5 last 9 burst 1"},
		{hash + "HKEYS k", "tokens last burst"},
		{hash + "HVALS k", "5 9 1"},
		{hash + "HSCAN k 0 MATCH *t COUNT 1", "0 last 9 burst 1"},
		{hash + "HRANDFIELD k 3 WITHVALUES", "tokens 5 last 9 burst 1"},
		{hash + "HINCRBY k tokens 1; HINCRBYFLOAT k last 0.5; HSETNX k a 2; HGETALL k", "tokens 6 last 9.5 burst 1 a 2"},
		{hash + "HDEL k tokens; HSET k tokens 4; HKEYS k", "last burst tokens"},
		{hash + "EXPIRE k 60; RENAME k other; HKEYS other", "tokens last burst"},
		{"HSET k 10 a 9 b 11 c; HKEYS k", "10 9 11"},

		{"SADD k b c a b; SMEMBERS k", "b c a"},
		{"SADD k b c a; SSCAN k 0", "0 b c a"},
		{"SADD k b c a; SRANDMEMBER k 5", "b c a"},
		{"SADD k b c a; SPOP k 3", "b c a"},
		{"SADD k 10 -1 9 -20 0 -3; SMEMBERS k", "-20 -3 -1 0 9 10"},
		{"SADD k 10 9 x 8; SMEMBERS k", "9 10 x 8"},
		{"SADD k 10 09 8; SMEMBERS k", "10 09 8"},
		{"SADD k 10 x; SREM k x; SADD k 9; SMEMBERS k", "10 9"},
		{"SADD k x; SREM k x; SADD k 10 9; SMEMBERS k", "9 10"},
	} {
		checkLastReply(t, c.commands, c.want)
	}
}

func TestTheOrderLastsUpToTheLimitsOfRedis(t *testing.T) {
	value := strings.Repeat("v", 64)
	var ascending, descending []string
	for i := range 512 {
		ascending = append(ascending, fmt.Sprintf("%064d", i+1))
		descending = append(descending, fmt.Sprint(512-i))
	}
	lastIsLeast := append(ascending[:511:511], fmt.Sprintf("%064d", 0))
	for _, fields := range [][]string{descending, lastIsLeast} {
		writes := "HSET k " + strings.Join(fields, " "+value+"; HSET k ") + " " + value
		checkLastReply(t, writes+"; HKEYS k", strings.Join(fields, " "))
	}
}

func TestScanWithoutValues(t *testing.T) {
	for _, c := range []struct{ commands, want string }{
		{"HSET k b 1 a 2; HSCAN k 0 NOVALUES", "0 b a"},
		{"HSET k b 1 a 2; HSCAN k 0 novalues MATCH a COUNT 5 NOVALUES", "0 a"},
		{"HSET k NOVALUES 1 a 2; HSCAN k 0 MATCH NOVALUES", "0 NOVALUES 1"},
		{"HSCAN k 0 NOVALUES", "0"},
		{"HSET k a 1; HSCAN k 0 NOVALUES MATCH", "-ERR syntax error"},
		{"SADD k a; SSCAN k 0 NOVALUES", "-ERR NOVALUES option can only be used in HSCAN"},
		{"ZADD k 1 a; ZSCAN k 0 NOVALUES", "-ERR NOVALUES option can only be used in HSCAN"},
	} {
		checkLastReply(t, c.commands, c.want)
	}
}

func checkLastReply(t *testing.T, commands, want string) {
	t.Helper()
	run := newNode(t, 0)
	var reply string
	for command := range strings.SplitSeq(commands, ";") {
		reply = run(words(strings.Fields(command)...))
	}
	if got := bulkStrings(reply); got != want {
		t.Errorf("%.200s: got %.200s, want %.200s", commands, got, want)
	}
}
