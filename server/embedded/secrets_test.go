package embedded

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/internal/network/certs"
)

// file writes a file of the test and returns its path.
func file(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPasswordFile(t *testing.T) {
	for text, want := range map[string]string{"\ufeffsecret\n": "secret", "se\ufeffcret": "se\ufeffcret", "secret": "secret", "secret\n": "secret", "se cret \r\nmore\n": "se cret "} {
		c := Config{PasswordFile: file(t, "pass", text)}
		if got, err := c.loadPassword(); err != nil || got != want {
			t.Errorf("%q gives %q, %v; want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{"\ufeff\nsecret": "is empty", "": "is empty", "\nsecret": "is empty", strings.Repeat("secret", 1000): "longer than"} {
		c := Config{PasswordFile: file(t, "pass", text)}
		if got, err := c.loadPassword(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.9q gives %.9q, %v; want an error with %q and without the password", text, got, err, want)
		}
	}
	if got, err := (&Config{Password: "secret"}).loadPassword(); err != nil || got != "secret" {
		t.Errorf("--requirepass gives %q, %v", got, err)
	}
	if _, err := (&Config{PasswordFile: "/not/there"}).loadPassword(); err == nil {
		t.Error("a missing password file is taken as no password")
	}
}

// TestThePasswordFileIsReadAsFarAsItsPasswordGoes, whatever follows: the file
// may be a device that has no end.
func TestThePasswordFileIsReadAsFarAsItsPasswordGoes(t *testing.T) {
	longest := strings.Repeat("p", 4096)
	for _, text := range []string{longest, longest + "\n", "\ufeff" + longest + "\r\n" + longest} {
		c := Config{PasswordFile: file(t, "pass", text)}
		if got, err := c.loadPassword(); err != nil || got != longest {
			t.Errorf("a file of %d bytes gives a password of %d bytes, %v", len(text), len(got), err)
		}
	}
	t.Run("endless device", func(t *testing.T) {
		if runtime.GOOS == "windows" {
			t.Skip("needs /dev/zero")
		}
		if _, err := (&Config{PasswordFile: "/dev/zero"}).loadPassword(); err == nil || !strings.Contains(err.Error(), "has a NUL") {
			t.Errorf("/dev/zero gives %v", err)
		}
	})
}

// TestFilesOfTLSAreNamedByTheirOption reads them as the start does.
func TestFilesOfTLSAreNamedByTheirOption(t *testing.T) {
	c := &Config{TLSCert: "/none", TLSKey: "/none"}
	if _, err := c.loadSecrets(slog.New(slog.DiscardHandler)); err == nil || !strings.HasPrefix(err.Error(), "--tls-cert: the certificate cannot be read: ") {
		t.Errorf("got %v", err)
	}
	c = &Config{}
	if with, err := c.loadSecrets(slog.New(slog.DiscardHandler)); err != nil || with.certs != nil || with.password != "" {
		t.Errorf("got %v, %v without any file", with, err)
	}
}

func TestCertificatesNearTheirEndAreWarnedOf(t *testing.T) {
	now := time.Date(2030, 1, 20, 0, 0, 0, 0, time.UTC)
	for _, x := range []struct {
		from, until time.Duration
		want        string
	}{
		{-time.Hour, health.CertificateNotice, ""},
		{-time.Hour, health.CertificateNotice - 1, "expires soon"},
		{-time.Hour, 1, "days_left=0"},
		{-time.Hour, 0, "has expired"},
		{-time.Hour, -time.Hour, "valid_until=2030-01-19T23:00:00Z"},
		{time.Hour, 2 * health.CertificateNotice, "is not valid yet"},
		{0, 2 * health.CertificateNotice, ""},
	} {
		var b bytes.Buffer
		warnCertificateValidity(certs.Info{NotBefore: now.Add(x.from), NotAfter: now.Add(x.until)}, now, slog.New(slog.NewTextHandler(&b, nil)))
		if (b.Len() == 0) != (x.want == "") || !strings.Contains(b.String(), x.want) {
			t.Errorf("from %v until %v: %q, want %q", x.from, x.until, b.String(), x.want)
		}
	}
}

func TestTokenFile(t *testing.T) {
	for _, text := range []string{" secret \t\r\nmore", "\xff\xfe \x00s\x00e\x00c\x00r\x00e\x00t\x00\n\x00"} {
		if got, err := (&Config{HTTPTokenFile: file(t, "t", text)}).loadHTTPTokens(); got.current != "secret" || err != nil {
			t.Errorf("%q gives the token %q, %v", text, got, err)
		}
	}
	if _, err := (&Config{HTTPTokenFile: file(t, "t", " \n")}).loadHTTPTokens(); err == nil {
		t.Error("a blank token turns authentication off")
	}
}
