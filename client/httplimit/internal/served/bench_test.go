package served

import (
	"context"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
	"github.com/stint-dev/stint/server/embedded"
)

// discard is a ResponseWriter that allocates nothing.
type discard http.Header

func (d discard) Header() http.Header       { return http.Header(d) }
func (discard) WriteHeader(int)             {}
func (discard) Write(b []byte) (int, error) { return len(b), nil }

func BenchmarkRequest(b *testing.B) {
	s, err := embedded.Start(b.Context(), embedded.Config{Durability: embedded.DurabilityNone, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = s.Shutdown(context.Background()) }()
	for way, o := range map[string]client.Options{"direct": {Direct: s}, "connection": {Dial: s.Dial}, "loan": {Dial: s.Dial, Borrow: true}} {
		for name, key := range map[string]Key{"address": Address(), "header": PlainHeader("X-Api-Key")} {
			b.Run(way+"/"+name, func(b *testing.B) {
				if o.Direct == nil {
					o.Timeout = time.Minute
				}
				c, err := client.New(o)
				if err != nil {
					b.Fatal(err)
				}
				defer c.Close()
				h := New(c, "token-bucket:1000000000:100000000/s", key)(respond(http.StatusOK))
				w, r := discard{}, from("192.0.2.1:80", "X-Api-Key", "alice")
				b.ReportAllocs()
				for b.Loop() {
					h.ServeHTTP(w, r)
				}
			})
		}
	}
}
