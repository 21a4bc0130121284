package embedded

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// pki is a CA, and a Config whose certificate it has signed and whose clients it signs.
type pki struct {
	*testing.T
	ca    *testCert
	files Raft // for the paths
}

func newPKI(t *testing.T) *pki {
	p := &pki{T: t}
	p.renew()
	return p
}

// renew replaces the CA and the server's certificate.
func (p *pki) renew() {
	p.ca = issue(p.T, nil, inDays(100))
	issue(p.T, p.ca, inDays(100)).trusting(p.ca.cert).install(p.T, &p.files)
}

func (p *pki) mutual(c Config) Config {
	c.TLSCert, c.TLSKey, c.TLSCA = p.files.TLSCert, p.files.TLSKey, p.files.TLSCA
	return c
}

// client trusts the CA, and presents a certificate that signer has signed, if that is not nil.
func (p *pki) client(signer *testCert) *tls.Config {
	c := &tls.Config{RootCAs: x509.NewCertPool(), ClientSessionCache: tls.NewLRUClientSessionCache(1)}
	c.RootCAs.AppendCertsFromPEM([]byte(p.ca.cert))
	if signer != nil {
		own := issue(p.T, signer, inDays(100))
		pair, err := tls.X509KeyPair([]byte(own.cert), []byte(own.key))
		if err != nil {
			p.Fatal(err)
		}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return c
}

// fetchTLS makes one request on a new connection, to the host name stint.example.
func fetchTLS(url string, c *tls.Config, h2 bool) (*http.Response, string, error) {
	var only http.Protocols
	only.SetHTTP1(!h2)
	only.SetHTTP2(h2)
	transport := &http.Transport{TLSClientConfig: c.Clone(), Protocols: &only, DisableKeepAlives: true}
	defer transport.CloseIdleConnections()
	r, _ := http.NewRequest("GET", url, nil)
	r.Host = "stint.example"
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp, string(body), err
}

// wantCause runs send, and waits until that cause alone has been counted.
func wantCause(t *testing.T, s *Server, cause string, send func()) {
	t.Helper()
	want := maps.Collect(s.info.Asker.Wiring.All())
	send()
	testnet.Eventually(t, "the cause "+cause, func() bool { return maps.Collect(s.info.Asker.Wiring.All())[cause] > want[cause] })
	got := maps.Collect(s.info.Asker.Wiring.All())
	want[cause] = got[cause]
	if !maps.Equal(got, want) {
		t.Errorf("%s: the counts are %v, want %v", cause, got, want)
	}
}

func TestHTTPOverMutualTLS(t *testing.T) {
	p := newPKI(t)
	s := start(t, p.mutual(Config{HTTPAddr: "tls:127.0.0.1:0"}))
	do(t, redisOf(t, s), "POLICY", "SET", "api", "fixed-window", "1", "1000d")
	url, trusted := "https://"+s.Addrs().HTTP.String()+"/limit/api/k", p.client(p.ca)
	for i, want := range []int{200, 429} {
		if resp, body, err := fetchTLS(url, trusted, i == 1); err != nil || resp.StatusCode != want || resp.ProtoMajor != i+1 || resp.TLS.DidResume != (i == 1) {
			t.Fatalf("HTTP/%d: %+v %s %v", i+1, resp, body, err)
		}
	}
	if got := s.Addrs().HTTP.Network(); got != "tls" {
		t.Errorf("the network is %s", got)
	}

	// The client's ticket and certificate are from before the reload.
	p.renew()
	if err := s.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	revoked := trusted.Clone()
	revoked.InsecureSkipVerify = true
	for what, c := range map[string]*tls.Config{"revoked": revoked, "no certificate": p.client(nil), "distrusts the server": {}} {
		wantCause(t, s, "tls_handshake", func() {
			if resp, _, err := fetchTLS(url, c, false); err == nil {
				t.Errorf("%s: %s", what, resp.Status)
			}
		})
	}
	if resp, _, err := fetchTLS(url, p.client(p.ca), true); err != nil || resp.StatusCode != 429 {
		t.Errorf("after the reload: %v %v", resp, err)
	}
	wantCause(t, s, "plaintext", func() {
		if resp, body, err := fetchTLS(strings.Replace(url, "https", "http", 1), nil, false); err != nil || resp.StatusCode != 400 || !strings.Contains(body, "use https://") {
			t.Errorf("without TLS: %v %s %v", resp, body, err)
		}
	})
	wantCause(t, s, "malformed", func() {
		c, err := tls.Dial("tcp", s.Addrs().HTTP.String(), p.client(p.ca))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = io.WriteString(c, "*1\r\n$4\r\nPING\r\n")
		_, _ = io.Copy(io.Discard, c)
	})
}

func TestATCPProbeOfATLSPortIsNoError(t *testing.T) {
	s := start(t, newPKI(t).mutual(Config{HTTPAddr: "tls:127.0.0.1:0"}))
	c, err := net.Dial("tcp", s.Addrs().HTTP.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.(*net.TCPConn).CloseWrite()
	_, _ = io.Copy(io.Discard, c) // until the server has closed
	for cause, n := range s.info.Asker.Wiring.All() {
		if n > 0 {
			t.Errorf("%s is counted", cause)
		}
	}
}

func TestOnlyProbesOfTheAdminPortNeedNoCertificate(t *testing.T) {
	p := newPKI(t)
	mutual := p.mutual(Config{AdminAddr: "tls:127.0.0.1:0"})
	oneWay := mutual
	oneWay.TLSCA = ""
	url, oneWayURL := "https://"+start(t, mutual).Addrs().Admin.String(), "https://"+start(t, oneWay).Addrs().Admin.String()
	for path, without := range map[string]int{"/healthz": 200, "/readyz?a=b": 200, "/metrics": 403, "/": 403, "/healthz/../metrics": 403, "/metrics?/healthz": 403} {
		for _, h2 := range []bool{false, true} {
			resp, body, err := fetchTLS(url+path, p.client(nil), h2)
			if err != nil || resp.StatusCode != without || (without == 403 && !strings.Contains(body, "needs a client certificate")) {
				t.Errorf("%s without a certificate: %v %s %v", path, resp, body, err)
			}
		}
	}
	for url, c := range map[string]*tls.Config{url: p.client(p.ca), oneWayURL: p.client(nil)} {
		if _, body, err := fetchTLS(url+"/metrics", c, false); err != nil || !strings.Contains(body, "stint_") {
			t.Errorf("metrics: %.100s %v", body, err)
		}
	}
	if resp, _, err := fetchTLS(url+"/metrics", p.client(issue(t, nil, inDays(1))), false); err == nil {
		t.Errorf("a certificate of another CA: %s", resp.Status)
	}
}

func TestCheckPortsAreValidatedWithTheirTLS(t *testing.T) {
	p := newPKI(t)
	for _, c := range []struct {
		Config
		want string
	}{
		{p.mutual(Config{HTTPAddr: "tls:0.0.0.0:1"}), ""},
		{p.mutual(Config{GRPCAddr: "tls::1"}), ""},
		{p.mutual(Config{HTTPAddr: "127.0.0.1:1"}), "no address has TLS"},
		{Config{AdminAddr: "tls:127.0.0.1:1"}, "a certificate is needed for tls:127.0.0.1:1"},
		{Config{GRPCAddr: "unix:/a"}, "want host:port or tls:host:port"},
		{Config{GRPCAddr: "tls:1"}, "want tls:host:port"},
	} {
		c.Durability = DurabilityNone
		if err := c.Validate(); (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s %s: %v, want %s", c.HTTPAddr, c.GRPCAddr, err, cmp.Or(c.want, "no error"))
		}
	}
}
