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

func TestWholeNumbersOfChecksMayBeFloats(t *testing.T) {
	for _, commands := range []string{
		"THROTTLE k # 1/s", "THROTTLE k 9 1/s #", "THROTTLE k 9 1/s # FORCE", "THROTTLE k 9 1/s ID a TTL #",
		"LEAK k # 1/s", "LEAK k 9 1/s #", "LEAK k 9 1/s 8; LEAK k 9 1/s MAXWAIT #",
		"WINDOW k # 60", "WINDOW k 9 #", "WINDOW k 9 60 # LOG",
		"CL.THROTTLE k # 1 60", "CL.THROTTLE k 9 # 60", "CL.THROTTLE k 9 1 #", "CL.THROTTLE k 9 1 60 #",
		"ACQUIRE k # 60 ID a", "ACQUIRE k 9 # ID a", "ACQUIRE k 9 60 # ID a", "ACQUIRE k 9 60 ID a; RENEW k a #; INSPECT k",
		"LIMIT token-bucket:9:1 k #", "LIMIT token-bucket:9:1 k # FORCE", "LIMITALL token-bucket:9:1 k #",
		"THROTTLE k 9 1/s 8; REFUND k #", "THROTTLE k 9 1/s 8 ID a; SETTLE k a #; INSPECT k",
		"THROTTLE k 9 1/s 8; REFUND k 2 AGE # OF #",
	} {
		for _, word := range []string{"5.0", "5e+00", "0.5E1"} {
			checkSameReplies(t, commands, word, "5")
		}
		for _, word := range []string{"5.5", "10.000", "5.00", "5.", ".0", "5.0.0", "5s.0", "-5.0", "1.25E1", "1e400"} {
			checkRejected(t, commands, word)
		}
	}
}

// Each row has what Java's Double.toString and redigo print for a float64, and then the exact form.
func TestFloatsOfJavaAndRedigoReplyAsExactNumbers(t *testing.T) {
	for commands, spellings := range map[string][3]string{
		"THROTTLE k # 1/s #":                {"1.0E7", "1e+07", "10000000"},
		"LIMIT fixed-window:99999999:1 k #": {"1.2345678E7", "1.2345678e+07", "12345678"},
		"WINDOW k # 60 #":                   {"9.007199254740991E15", "9.007199254740991e+15", "9007199254740991"},
		"WINDOW k 9 #":                      {"3.1536E7", "3.1536e+07", "365d"},
		"THROTTLE k 9 # 9; INSPECT k":       {"1.0E-4", "0.0001", "1/10000s"},
		"THROTTLE k 99999999 # 99999999":    {"1.2345678E7", "1.2345678e+07", "12345678/s"},
	} {
		checkSameReplies(t, commands, spellings[0], spellings[2])
		checkSameReplies(t, commands, spellings[1], spellings[2])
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
