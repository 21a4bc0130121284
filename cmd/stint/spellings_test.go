package main

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stint-dev/stint/server/introspect"
	"github.com/stint-dev/stint/server/rules"
)

// encodings returns text as editors and shells save it.
func encodings(text string) []string {
	all := []string{text, "\ufeff" + text}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		data, _ := binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+text)))
		all = append(all, string(data), string(data[2:]))
	}
	return all
}

func TestSpellingsInOptions(t *testing.T) {
	for _, text := range encodings("protected-mode: false\r\nmax-memory: 512Mi\r\n") {
		c, err := parse(t, []string{"STINT_ENABLE_DEBUG_COMMAND=On"}, "--idle-timeout", "1d", "--config", file(t, "c.yaml", text))
		if err != nil || c.ProtectedMode != "no" || c.MaxMemory != 512<<20 || !c.EnableDebugCommand || c.IdleTimeout != Duration(24*time.Hour) {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}
	if c, err := parse(t, nil, "--protected-mode", "True"); err != nil || c.ProtectedMode != "yes" {
		t.Errorf("True: %+v, %v", c, err)
	}
}

func TestSecretFileEncodings(t *testing.T) {
	var right, other introspect.Password
	right.Set([]byte("secrät"))
	other.Set([]byte("secrä"))
	for _, end := range []string{"", "\n", "\r\nmore\r\n"} {
		for _, text := range encodings("secrät" + end) {
			got, raw, err := (&Config{RequirepassFile: file(t, "p", text)}).passwordForms()
			if got != "secrät" || err != nil || !strings.Contains(text, raw) {
				t.Errorf("%q gives %q, %q, %v", text, got, raw, err)
			}
			if !right.Check([]byte(raw)) || other.Check([]byte(raw)) {
				t.Errorf("%q from an older CLI is misjudged", raw)
			}
		}
		for _, text := range encodings(" secret \t" + end) {
			if got, err := (&Config{HTTPTokenFile: file(t, "t", text)}).HTTPToken(); got != "secret" || err != nil {
				t.Errorf("%q gives the token %q, %v", text, got, err)
			}
		}
	}
	if _, err := (&Config{HTTPTokenFile: file(t, "t", " \n")}).HTTPToken(); err == nil {
		t.Error("a blank token turns authentication off")
	}
}

func TestPEMEncodings(t *testing.T) {
	key, template := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	keys := encodings(string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	for i, text := range encodings(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))) {
		cert, key := file(t, "cert", text), file(t, "key", keys[i])
		c := Config{TLSCert: cert, TLSKey: key, TLSCa: cert, RaftTLSCert: cert, RaftTLSKey: key, RaftTLSCa: cert}
		_, clients := c.Certificates()
		_, _, raft := c.raftTLS()
		_, cli := (&Remote{Cacert: cert, Cert: cert, Key: key}).tlsConfig()
		if clients != nil || raft != nil || cli != nil {
			t.Errorf("%.8q: %v; %v; %v", text, clients, raft, cli)
		}
	}
}

// cannedServer returns a client that gets these replies, and what it sends.
func cannedServer(replies string) (*asker, *bytes.Buffer) {
	c := &cannedConn{replies: strings.NewReader(replies)}
	return newAsker(c), &c.sent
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
	if err := authenticate(q, "a", raw); err != nil || !strings.Contains(sent.String(), raw) {
		t.Errorf("sent %q: %v", sent, err)
	}
}

func TestInvisibleCharactersAreNamed(t *testing.T) {
	for secret, want := range map[string]string{
		"secret ": "trailing whitespace", "secret\n": "trailing whitespace", "\tsecret": "leading whitespace",
		"secret\u200b": "invisible character", "secret\xe4": "not text in UTF-8",
	} {
		var log bytes.Buffer
		warnInvisible("the password", secret, slog.New(slog.NewTextHandler(&log, nil)))
		q, _ := cannedServer("-WRONGPASS\r\n")
		for _, got := range []string{log.String(), fmt.Sprint(authenticate(q, secret, secret))} {
			if !strings.Contains(got, want) || strings.Contains(got, "secret") {
				t.Errorf("%q: %q, want %q without the password", secret, got, want)
			}
		}
	}
	if got := invisible("two wörds"); got != "" {
		t.Errorf("an ordinary password %s", got)
	}
}

func TestNoBreakSpaceIsNamed(t *testing.T) {
	path := file(t, "f.yaml", "dir: a\ninterval:\u00a01s\nfail: open\n")
	_, config := parse(t, nil, "--config", path)
	_, policies := rules.ReadPolicies(path)
	for _, err := range []error{config, policies} {
		if !strings.Contains(fmt.Sprint(err), "no-break space") {
			t.Errorf("the cause is missing: %v", err)
		}
	}
}
