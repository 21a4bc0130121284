//go:build (integration || packages) && unix && !race

package conformance

import (
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// recordingClient returns a client that sends its HTTP requests through the cell's RoundTrip.
func (c *cell) recordingClient() *client {
	recording := *c.d.client
	recording.http = &http.Client{Timeout: testnet.Patience, Transport: c}
	return &recording
}

// RoundTrip sends a check on the cell's path of the HTTP port, and records the response without the date and the
// cell's ID.
func (c *cell) RoundTrip(req *http.Request) (*http.Response, error) {
	var transport http.RoundTripper = c.d.fast
	if c.twin {
		transport = c.d.http.Transport
		req = req.Clone(req.Context())
		req.Header.Set("Expect", "100-continue") // has no effect without a body, but the fast path leaves it to net/http
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	resp.Header.Del("Date")
	dump, err := httputil.DumpResponse(resp, true)
	c.transcript = append(c.transcript, strings.ReplaceAll(string(dump), c.id, "ID"))
	return resp, err
}

func compareTwins(t *testing.T, cells []*cell) {
	for i, c := range cells {
		if c.twin && !slices.Equal(c.transcript, cells[i-1].transcript) {
			t.Errorf("%s through %s, %s:\n%q, but on the fast path\n%q", c.algorithm, c.name, c.row.name, c.transcript, cells[i-1].transcript)
		}
	}
}
