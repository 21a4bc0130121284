package tools

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/input"
)

// cannedServer returns a client that gets these replies.
func cannedServer(replies string) *respClient {
	return newRESPClient(&cannedConn{replies: strings.NewReader(replies)})
}

type cannedConn struct {
	net.Conn
	replies io.Reader
}

func (c *cannedConn) Read(b []byte) (int, error)  { return c.replies.Read(b) }
func (c *cannedConn) Write(b []byte) (int, error) { return len(b), nil }

func TestInvisibleCharactersAreNamed(t *testing.T) {
	for secret, want := range map[string]string{
		"secret ": "trailing whitespace", "secret\n": "trailing whitespace", "\tsecret": "leading whitespace",
		"secret\u200b": "invisible character", "secret\xe4": "not text in UTF-8",
	} {
		var log bytes.Buffer
		if err := (embedded.Config{Password: secret, Durability: embedded.DurabilityNone, Logger: slog.New(slog.NewTextHandler(&log, nil))}).Validate(); err != nil {
			t.Fatal(err)
		}
		q := cannedServer("-WRONGPASS\r\n")
		for _, got := range []string{log.String(), fmt.Sprint(authenticate(q, "", secret))} {
			if !strings.Contains(got, want) || strings.Contains(got, "secret") {
				t.Errorf("%q: %q, want %q without the password", secret, got, want)
			}
		}
	}
	if got := input.SecretWarning("two wörds"); got != "" {
		t.Errorf("an ordinary password %s", got)
	}
}
