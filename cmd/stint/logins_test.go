package main

import (
	"net/http"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

func TestStatusNotesANeedlessPasswordAndAWrongToken(t *testing.T) {
	s := serveAlone(t, embedded.Config{Durability: embedded.DurabilityNone, HTTPAddr: "127.0.0.1:0", HTTPTokenFile: file(t, "token", "right-token-of-some-length\n")})
	addr := s.Addrs().Redis[0].String()
	wantTool(t, cli.ExitFailure, []string{"call", "--addr", addr, "--requirepass", "needless", "PING"}, "without any password configured")
	for range 2 {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.Addrs().HTTP.String()+"/v1/check", nil)
		request.Header.Set("X-Stint-Token", "wrong")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
	}
	wantTool(t, cli.ExitOK, []string{"status", "--addr", addr}, `: healthy
note        2 HTTP or gRPC requests with a wrong token were rejected in the last minute
note        1 login of user default was rejected in the last minute
`)
	wantTool(t, cli.ExitOK, []string{"status", "--addr", addr, "--alive"}, ": healthy\nup ")
}
