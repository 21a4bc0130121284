package command

import (
	"slices"
	"strings"
	"testing"
)

func TestComputedRatesReplyAsExactOnes(t *testing.T) {
	for _, commands := range []string{
		"THROTTLE k 100 # 100; THROTTLE k 100 #; INSPECT k",
		"LEAK k 100 # 7; LEAK k 100 #",
		"LIMIT token-bucket:100:# k 7",
		"POLICY SET p 100 #; LIMIT p k 7; POLICY GET p",
		"POLICY SET p 1 1 TIER pro 100 #; LIMIT p@pro k 7",
		"POLICY SET p 1 1; OVERRIDE SET p k 100 #; LIMIT p k 7",
	} {
		checkSameReplies(t, commands, "1.6666666666666667", "5/3s")
	}
}

func TestWholeNumbersOfChecksMayEndInPointZero(t *testing.T) {
	for _, commands := range []string{
		"THROTTLE k # 1/s", "THROTTLE k 9 1/s #", "THROTTLE k 9 1/s # FORCE", "THROTTLE k 9 1/s ID a TTL #",
		"LEAK k # 1/s", "LEAK k 9 1/s #", "LEAK k 9 1/s 8; LEAK k 9 1/s MAXWAIT #",
		"WINDOW k # 60", "WINDOW k 9 #", "WINDOW k 9 60 # LOG",
		"CL.THROTTLE k # 1 60", "CL.THROTTLE k 9 # 60", "CL.THROTTLE k 9 1 #", "CL.THROTTLE k 9 1 60 #",
		"ACQUIRE k # 60 ID a", "ACQUIRE k 9 # ID a", "ACQUIRE k 9 60 # ID a", "ACQUIRE k 9 60 ID a; RENEW k a #; INSPECT k",
		"LIMIT token-bucket:9:1 k #", "LIMIT token-bucket:9:1 k # FORCE", "LIMITALL token-bucket:9:1 k #",
		"THROTTLE k 9 1/s 8; REFUND k #", "THROTTLE k 9 1/s 8 ID a; SETTLE k a #; INSPECT k",
	} {
		checkSameReplies(t, commands, "5.0", "5")
		for _, word := range []string{"5.5", "10.000", "5.00", "5.", ".0", "5.0.0", "5s.0", "-5.0", "5e0"} {
			checkRejected(t, commands, word)
		}
	}
}

func TestPoliciesAndGrantsTakeExactNumbers(t *testing.T) {
	const quota = "POLICY SET q calendar-window 9 month; "
	for _, commands := range []string{
		"POLICY SET p # 1/s", "POLICY SET p fixed-window 9 #", "POLICY SET p fixed-window #/m", "LIMIT token-bucket:#:1 k",
		quota + "GRANT q k # ID a", quota + "OVERRIDE SET q k # month",
	} {
		for _, word := range []string{"5.0", "5e0", "5.0000000000001", "9007199254740992"} {
			checkRejected(t, commands, word)
		}
	}
}

// repliesWith runs commands on an empty keyspace, with word in place of #.
func repliesWith(t *testing.T, commands, word string) (replies []string, failed bool) {
	replies = newRoom(t).pipe(t, strings.Split(strings.ReplaceAll(commands, "#", word), "; ")...)
	return replies, slices.ContainsFunc(replies, func(reply string) bool { return strings.HasPrefix(reply, "-") })
}

func checkSameReplies(t *testing.T, commands, word, canonical string) {
	t.Helper()
	got, failed := repliesWith(t, commands, word)
	want, _ := repliesWith(t, commands, canonical)
	if failed || !slices.Equal(got, want) {
		t.Errorf("%s with %s: %q, want %q", commands, word, got, want)
	}
}

func checkRejected(t *testing.T, commands, word string) {
	t.Helper()
	replies, _ := repliesWith(t, commands, word)
	if !strings.Contains(strings.Join(replies, " "), "-ERR invalid ") {
		t.Errorf("%s with %s: %q", commands, word, replies)
	}
}
