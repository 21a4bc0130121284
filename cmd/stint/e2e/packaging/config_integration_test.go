//go:build integration && unix && !race

package packaging

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestTheServerTakesTheExample starts with stint.yaml as it is, and with all
// that it shows.
func TestTheServerTakesTheExample(t *testing.T) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// Paths of the installation, which is not here.
	here := []string{"--addr", "127.0.0.1:0", "--dir"}
	text := read(t, "cmd/stint/package/stint.yaml")
	tls := filepath.Join(t.TempDir(), "tls.pem")
	if err := os.WriteFile(tls, certificate(t, net.IPv4(127, 0, 0, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	policies := filepath.Join(t.TempDir(), "policies.yaml")
	if err := os.WriteFile(policies, []byte("policies:\n  api: {token-bucket: {capacity: 20, rate: 100/m}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(rules, []byte("rules: [{name: api, key: ip, limit: token-bucket 20 100/m}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	users := filepath.Join(t.TempDir(), "users.acl")
	if err := os.WriteFile(users, []byte("user app on >a-long-password ~api:* +@limiter +@connection\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	uncommented := option.ReplaceAllString(text, "$2: $3")
	// A node of a cluster cannot be a sidecar too.
	uncommented = regexp.MustCompile(`(?m)^upstream`).ReplaceAllString(uncommented, "#upstream")
	// A members file takes the place of join.
	uncommented = regexp.MustCompile(`(?m)^members`).ReplaceAllString(uncommented, "#members")
	// The node dials its peers, and the example's addresses may be somebody's machines.
	for _, peer := range []string{"10.0.0.1:7390", "10.0.0.2:7390", "10.0.0.3:7390"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		uncommented = strings.ReplaceAll(uncommented, peer, l.Addr().String())
	}
	if !regexp.MustCompile(`\njoin: \[(127\.0\.0\.1:\d+(, )?)+\]`).MatchString(uncommented) {
		t.Fatal("the example joins an address that is not this test's")
	}
	for name, c := range map[string]struct {
		text string
		args []string
	}{
		"as it is": {text, nil},
		"with all it has": {uncommented, []string{"--addr", "tls:127.0.0.1:0", "--policies", policies, "--requirepass-file", password, "--tls-cert", tls, "--tls-key", tls, "--tls-ca", tls, "--pprof-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0",
			"--http-addr", "127.0.0.1:0", "--http-token-file", password, "--http-previous-token-file", password, "--rules", rules, "--envoy-rules", root + "/docs/gateways/envoy-limits.yaml",
			"--grpc-addr", "127.0.0.1:0", "--cluster-addr", "127.0.0.1:0", "--aclfile", users,
			"--durability", "strict", "--raft-addr", "127.0.0.1:0", "--raft-tls-cert", tls, "--raft-tls-key", tls, "--raft-tls-ca", tls}},
		"with a slip":      {text + "\nmax-cleints: 1\n", nil},
		"with a bad value": {text + "\nmax-clients: many\n", nil},
	} {
		path := filepath.Join(t.TempDir(), "stint.yaml")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		args := append([]string{"--config", path}, here...)
		log, ok := starts(t, append(append(args, t.TempDir()), c.args...)...)
		if wrong := strings.Contains(name, "slip") || strings.Contains(name, "bad"); ok == wrong {
			t.Errorf("%s: the server starts: %v\n%s", name, ok, log)
		}
		if strings.Contains(log, "level=WARN") {
			t.Errorf("%s: the server warns\n%s", name, log)
		}
	}
	if uncommented == text || !strings.Contains(uncommented, "\nrequirepass-file: ") {
		t.Error("nothing is shown that could be uncommented")
	}
}

// certificate is one that signs itself, with its key, in PEM.
func certificate(t *testing.T, addresses ...net.IP) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"localhost"}, IPAddresses: addresses, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
}
