package tools

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server"
	"github.com/stint-dev/stint/server/embedded"
)

// cannedServer returns a client that gets these replies, and what it sends.
func cannedServer(replies string) (*respClient, *bytes.Buffer) {
	c := &cannedConn{replies: strings.NewReader(replies)}
	return newRESPClient(c), &c.sent
}

type cannedConn struct {
	net.Conn
	replies io.Reader
	sent    bytes.Buffer
}

func (c *cannedConn) Read(b []byte) (int, error)  { return c.replies.Read(b) }
func (c *cannedConn) Write(b []byte) (int, error) { return c.sent.Write(b) }

func TestUTF16PasswordWithAnOlderServer(t *testing.T) {
	const raw = "\xff\xfea\x00"
	q, sent := cannedServer("-WRONGPASS\r\n+OK\r\n")
	if err := authenticate(q, "", "a", raw); err != nil || !strings.Contains(sent.String(), raw) {
		t.Errorf("sent %q: %v", sent, err)
	}
}

func TestInvisibleCharactersAreNamed(t *testing.T) {
	for secret, want := range map[string]string{
		"secret ": "trailing whitespace", "secret\n": "trailing whitespace", "\tsecret": "leading whitespace",
		"secret\u200b": "invisible character", "secret\xe4": "not text in UTF-8",
	} {
		var log bytes.Buffer
		if err := (embedded.Config{Password: secret, Logger: slog.New(slog.NewTextHandler(&log, nil))}).Validate(); err != nil {
			t.Fatal(err)
		}
		q, _ := cannedServer("-WRONGPASS\r\n")
		for _, got := range []string{log.String(), fmt.Sprint(authenticate(q, "", secret, secret))} {
			if !strings.Contains(got, want) || strings.Contains(got, "secret") {
				t.Errorf("%q: %q, want %q without the password", secret, got, want)
			}
		}
	}
	if got := server.SecretWarning("two wörds"); got != "" {
		t.Errorf("an ordinary password %s", got)
	}
}
