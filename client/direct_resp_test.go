package client

import (
	"strings"
	"testing"
)

func FuzzScanAgreesWithRead(f *testing.F) {
	const five = ":1\r\n:20\r\n:-3\r\n:0\r\n:600\r\n"
	for _, reply := range []string{
		"*5\r\n" + five, "*6\r\n" + five + "$-1\r\n", "*6\r\n" + five + "+quota\r\n", "*7\r\n" + five + "$2\r\nok\r\n$2\r\nid\r\n",
		"", "*", "*9223372036854775807\r\n", "$9223372036854775807\r\n", strings.Repeat("*1\r\n", 100),
	} {
		f.Add([]byte(reply), "")
		f.Add([]byte(reply), "api")
	}
	f.Fuzz(func(t *testing.T, reply []byte, policy string) {
		q := checkParams{policy: policy, cost: 1}
		fast, err := q.parseRawReply(reply)
		if slow, other := q.parseReply(decodeRESP(reply), 0); err == nil && other == nil && fast != slow {
			t.Errorf("%q: %+v, but %+v", reply, fast, slow)
		}
	})
}
