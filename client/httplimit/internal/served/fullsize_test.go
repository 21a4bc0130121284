//go:build integration && !race

package served

import "testing"

func TestTheResponseIsThatOfCHECKForEveryKindOfLimit(t *testing.T) {
	compareWithCHECK(t,
		"bucket", "bucket@pro", "bucket@gold", "burst", "leaky", "fixed", "sliding", "log", "log@pro", "month", "lifetime", "prepaid",
		"empty", "slots", "bytes", "scaled", "trial", "strict", "raised", "contract", "exempt", "blocked", "paused", "network",
		"token-bucket:3:100/m", "Sliding-Log:3:1m", "sliding-window:3:1m", "calendar-window:3:day", "leaky-bucket:4:1/s",
		"month bucket log", "trial bucket", "bucket exempt", "burst blocked", "slots sliding", "leaky fixed",
		"log log@pro=other", "token-bucket:3:1/m token-bucket:9:1/s",
	)
}
