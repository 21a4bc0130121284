package httplimit

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"testing"
)

// Services in Go, Python and Node share a caller's limit only if they spell its address alike.
func TestAddressesOfTheSharedCases(t *testing.T) {
	text, err := os.ReadFile("../testdata/cases.json")
	if err != nil {
		t.Fatal(err)
	}
	var shared struct{ Addresses [][2]string }
	if err := json.Unmarshal(text, &shared); err != nil || len(shared.Addresses) == 0 {
		t.Fatalf("%d addresses, error %v", len(shared.Addresses), err)
	}
	for _, c := range shared.Addresses {
		if got := Address().source().readOrPeerAddress(&http.Request{RemoteAddr: net.JoinHostPort(c[0], "4711")}).text; got != c[1] {
			t.Errorf("%q counts as %q, want %q", c[0], got, c[1])
		}
	}
}
