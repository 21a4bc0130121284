package embedded

import (
	"crypto/rand"
	"testing"
)

// Clients measure a refund's AGE in real time, which passes while the server's clock stands.
func TestARefundIsWholeUnderAStoppedClock(t *testing.T) {
	for _, limit := range []string{"token-bucket 10 1000/s", "fixed-window 10 1m", "sliding-window 10 1m", "sliding-log 10 1m", "calendar-window 10 month"} {
		s := start(t, Config{EnableDebugCommand: true, DebugClock: new(int64(1893456000e9))})
		w := loginAs(t, s, "")
		for _, move := range []string{"PING", "DEBUG CLOCK 2030-03-01", "DEBUG CLOCK +0s", "DEBUG CLOCK +1m", "DEBUG CLOCK 2030-01-01\nDEBUG RESET"} {
			w.expect(move+"\nPOLICY SET p "+limit, `(PONG|OK)( \| OK)+`)
			w.expect("LIMIT p k 10\nREFUND p:k 10 AGE 5ms OF 10", `\[1 10 0 .* \| \[1 10 10 .*`)
			w.expect("LIMIT p k 10\nREFUND p:k 10 AGE 2s OF 10 ID "+rand.Text(), `\[1 10 0 .* \| \[1 10 10 .*`)
		}
		w.expect("LIMIT p k 10\nDEBUG CLOCK +62d\nDEBUG CLOCK +0s\nLIMIT p k 10\nREFUND p:k 10 AGE 62d OF 10", `.* \| \[1 10 0 [^|]*`)
	}
}

func TestAStepOfTheClockSettlesExpiredStreams(t *testing.T) {
	w := loginAs(t, start(t, Config{EnableDebugCommand: true, DebugClock: new(int64(1893456000e9))}), "")
	w.expect("POLICY SET p calendar-window 1000 month\nLIMIT p k 500 ID a TTL 1m\nSETTLE p:k a 7 REPORT", `OK \| \[1 1000 500 .* \| 1`)
	w.expect("DEBUG CLOCK +2m\nLIMIT p k 0", `OK \| \[1 1000 993 .*`)
}
