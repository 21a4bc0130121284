package embedded

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/persist"
)

// TestRecoveryDoesNotTakeATLSErrorForALostNode asks on behalf of a stopped node, while the others have a quorum.
func TestRecoveryDoesNotTakeATLSErrorForALostNode(t *testing.T) {
	testnet.Bubble(t, func(t *testing.T, sim *testnet.Network) {
		own, other := issue(t, nil, inDays(100)), issue(t, nil, inDays(100))
		c := startTLSCluster(t, sim, own.trusting(own.cert))
		c.decides()
		if err := c.nodes[0].Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		dir := c.configs[0].Dir
		snapshots, err := persist.OpenSnapshots(filepath.Join(dir, persist.SnapshotDir), persist.SnapshotOptions{})
		if err != nil {
			t.Fatal(err)
		}
		log, err := persist.OpenLog(filepath.Join(dir, persist.LogFileName), persist.LogOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		config := func(shown, trusted *testCert) *tls.Config {
			pool := x509.NewCertPool()
			pool.AppendCertsFromPEM([]byte(trusted.cert))
			pair, err := tls.X509KeyPair([]byte(shown.cert), []byte(shown.key))
			if err != nil {
				t.Fatal(err)
			}
			return &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{pair}}
		}
		for name, try := range map[string]struct {
			tls  *tls.Config
			want string
		}{
			"the right files":     {config(own, own), "needs no recovery"},
			"no TLS":              {nil, "cannot be contacted"},
			"another CA":          {config(own, other), "cannot be contacted"},
			"another certificate": {config(other, own), "cannot be contacted"},
		} {
			port := &cluster.PortConfig{Dial: c.configs[0].dialFunc(), ClientTLS: try.tls}
			_, err := cluster.RecoverStopped(t.Context(), cluster.Config{Log: log, Snapshots: snapshots, Port: port}, nil, true)
			if err == nil || !strings.Contains(err.Error(), try.want) {
				t.Errorf("%s: %v, want %q", name, err, try.want)
			}
		}
	})
}
