package embedded

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/health"
)

type testCert struct {
	*x509.Certificate
	private   ed25519.PrivateKey
	cert, key string // PEM
}

func inDays(n int) time.Time { return time.Now().AddDate(0, 0, n) }

// issue makes a certificate that serves as a node's or as a CA. Without a parent it is self-signed.
func issue(t *testing.T, parent *testCert, until time.Time, changes ...func(*testCert)) *testCert {
	t.Helper()
	c := &testCert{Certificate: &x509.Certificate{
		Subject: pkix.Name{CommonName: rand.Text()}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: inDays(-10), NotAfter: until, IsCA: true, BasicConstraintsValid: true,
	}}
	_, c.private, _ = ed25519.GenerateKey(nil)
	for _, change := range changes {
		change(c)
	}
	if parent == nil {
		parent = c
	}
	der, err := x509.CreateCertificate(rand.Reader, c.Certificate, parent.Certificate, c.private.Public(), parent.private)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := x509.MarshalPKCS8PrivateKey(c.private)
	c.cert = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	c.key = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	return c
}

// pemFiles is the content of the three files.
type pemFiles struct{ cert, key, ca string }

func (c *testCert) trusting(ca string) pemFiles { return pemFiles{c.cert, c.key, ca} }

func (f pemFiles) install(t *testing.T, r *Raft) {
	t.Helper()
	if r.TLSCert == "" {
		dir := testnet.TempDir(t)
		r.TLSCert, r.TLSKey, r.TLSCA = filepath.Join(dir, "cert"), filepath.Join(dir, "key"), filepath.Join(dir, "ca")
	}
	for path, text := range map[string]string{r.TLSCert: f.cert, r.TLSKey: f.key, r.TLSCA: f.ca} {
		if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
}

func infoOf(s *Server) health.Info { return health.Parse(s.info.Info(nil)) }

type tlsCluster struct {
	*testing.T
	configs [3]Config
	nodes   [3]*Server
	log     logBuffer
}

func startTLSCluster(t *testing.T, sim *testnet.Network, files pemFiles) *tlsCluster {
	c := &tlsCluster{T: t, configs: threeNodes(t, sim)}
	for i := range c.nodes {
		files.install(t, &c.configs[i].Raft)
		c.configs[i].Logger = c.log.logger()
		c.nodes[i] = start(t, c.configs[i])
	}
	t.Cleanup(func() {
		for _, s := range c.nodes {
			s.group.Close(t.Context()) // which has ended: no handover
		}
	})
	return c
}

func (c *tlsCluster) reload(i int, files pemFiles) {
	c.Helper()
	files.install(c.T, &c.configs[i].Raft)
	if err := c.nodes[i].Reload(c.Context()); err != nil {
		c.Fatal(err)
	}
}

func (c *tlsCluster) await(what string, done func() bool) {
	c.Helper()
	if !testnet.Await(patience, done) {
		c.Fatalf("timeout: %s\n%s", what, &c.log)
	}
}

func (c *tlsCluster) decides() {
	c.Helper()
	for _, s := range c.nodes {
		r := redisOf(c, s)
		c.await("a write through each node", func() bool { return r.Incr(c.Context(), "k").Err() == nil })
	}
}

func TestEveryNodeReportsEachRaftCertificate(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ca := issue(t, nil, inDays(900))
		good, short := issue(t, ca, inDays(90)).trusting(ca.cert), issue(t, ca, inDays(5)).trusting(ca.cert)
		c := startTLSCluster(t, sim, good)
		c.decides()
		for i := range c.nodes { // one of them leads
			c.reload(i, short)
			want := fmt.Sprintf("The Raft certificate of node n%d expires soon", i)
			for _, s := range c.nodes {
				c.await(want, func() bool {
					problems := health.Judge(infoOf(s))
					return len(problems) == 1 && problems[0].Title == want
				})
			}
			c.reload(i, good)
		}
	})
}

func TestReloadChecksCertificates(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		ca, other, expiredCA := issue(t, nil, inDays(100)), issue(t, nil, inDays(2)), issue(t, nil, inDays(-1))
		renewedCA := issue(t, nil, inDays(150), func(c *testCert) { c.Subject, c.private = ca.Subject, ca.private })
		middle, expiredMiddle := issue(t, ca, inDays(50)), issue(t, ca, inDays(-1))
		first, leaf, long := issue(t, ca, inDays(30)), issue(t, ca, inDays(60)), issue(t, ca, inDays(200))
		chained := func(by *testCert, tail string) pemFiles {
			c := issue(t, by, inDays(60))
			return pemFiles{c.cert + tail, c.key, ca.cert}
		}
		changed := func(change func(*testCert)) pemFiles { return issue(t, ca, leaf.NotAfter, change).trusting(ca.cert) }
		onlyFor := func(usage x509.ExtKeyUsage) pemFiles {
			return changed(func(c *testCert) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} })
		}
		var log logBuffer
		addr := sim.Addr()
		cfg := Config{
			Network: sim.Host("n"), Dir: testnet.TempDir(t), Logger: log.logger(), Addrs: []string{"tls:127.0.0.1:0"},
			Raft: Raft{NodeID: "n", Addr: addr, Join: []string{addr}, BootstrapExpect: 1},
		}
		first.trusting(ca.cert).install(t, &cfg.Raft)
		cfg.TLSCert, cfg.TLSKey, cfg.TLSCA = cfg.Raft.TLSCert, cfg.Raft.TLSKey, cfg.Raft.TLSCA
		s := start(t, cfg)
		for _, x := range []struct {
			name         string
			files        pemFiles
			err          string
			raft, client *testCert // whose expiry each port reports afterwards
			starts       bool
		}{
			{"renewed", leaf.trusting(ca.cert), "", leaf, leaf, true},
			{"the intermediate expires first", chained(middle, middle.cert), "", middle, middle, true},
			{"the CA expires first", long.trusting(ca.cert), "", ca, long, true},
			{"renewed CA", long.trusting(ca.cert + renewedCA.cert), "", renewedCA, long, true},
			{"unused CAs", leaf.trusting(expiredCA.cert + other.cert + ca.cert), "", leaf, leaf, true},
			{"self-signed", other.trusting(other.cert), "", other, other, true},
			{"CR line endings", leaf.trusting(strings.ReplaceAll(ca.cert, "\n", "\r")), "", leaf, leaf, true},
			{"appended with a BOM", leaf.trusting(other.cert + "\ufeff" + ca.cert), "", leaf, leaf, true},
			{"appended without a newline", leaf.trusting(strings.TrimSpace(other.cert) + ca.cert), "", leaf, leaf, true},
			{"empty", pemFiles{"", leaf.key, ca.cert}, "Raft.TLSCert: ", first, first, false},
			{"old key", pemFiles{leaf.cert, first.key, ca.cert}, "does not match", first, first, false},
			{"half a key", pemFiles{leaf.cert, leaf.key[:60], ca.cert}, "Raft.TLSKey: ", first, first, false},
			{"half a chain", chained(middle, middle.cert[:200]), "of 2 certificates, only 1", first, first, true},
			{"half a second CA", leaf.trusting(ca.cert + other.cert[:200]), "Raft.TLSCA: ", first, first, true},
			{"half a BEGIN line", leaf.trusting(ca.cert + other.cert[:9]), "truncated", first, first, true},
			{"expired", issue(t, ca, inDays(-1)).trusting(ca.cert), "expired", first, first, true},
			{"expired intermediate", chained(expiredMiddle, expiredMiddle.cert), "expired", first, first, true},
			{"not yet valid", changed(func(c *testCert) { c.NotBefore = inDays(1) }), "not yet valid", first, first, true},
			{"expired CA", issue(t, expiredCA, leaf.NotAfter).trusting(expiredCA.cert), "expired", first, leaf, true},
			{"another CA", leaf.trusting(other.cert), "unknown authority", first, leaf, true},
			{"another host", changed(func(c *testCert) { c.IPAddresses = []net.IP{net.IPv6loopback} }), "not 127.0.0.1", first, leaf, true},
			{"server only", onlyFor(x509.ExtKeyUsageServerAuth), "key usage", first, leaf, true},
			{"client only", onlyFor(x509.ExtKeyUsageClientAuth), "key usage", first, leaf, true},
		} {
			first.trusting(ca.cert).install(t, &cfg.Raft)
			if err := s.Reload(t.Context()); err != nil {
				t.Fatal(err)
			}
			x.files.install(t, &cfg.Raft)
			before, bad := len(log.String()), x.err != ""
			logged := func(text string) bool { return strings.Contains(log.String()[before:], text) }
			if err := s.Reload(t.Context()); (err != nil) != bad || !strings.Contains(fmt.Sprint(err), x.err) || logged("Raft TLS files are rejected") != bad {
				t.Errorf("%s: %v, want %q\n%s", x.name, err, x.err, log.String()[before:])
			}
			for field, want := range map[string]*testCert{"raft_tls_certificate_valid_until": x.raft, "tls_certificate_valid_until": x.client} {
				if got := infoOf(s).Number(field); got != want.NotAfter.Unix() {
					t.Errorf("%s: %s is %v, want %v", x.name, field, time.Unix(got, 0), want.NotAfter)
				}
			}
			err := Config{Dir: cfg.Dir, Logger: cfg.Logger, Raft: cfg.Raft}.Validate()
			if (err == nil) != x.starts || logged("connections to other nodes may fail") != (bad && x.starts) {
				t.Errorf("%s: at a start: %v\n%s", x.name, err, log.String()[before:])
			}
		}
	})
}
