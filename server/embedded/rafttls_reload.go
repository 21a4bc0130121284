package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/internal/watch"
)

// probeTimeout bounds the trial handshakes after a reload.
const probeTimeout = 2 * time.Second

// raftTLS holds the mutual TLS configuration of the Raft port. A reload affects only new connections.
type raftTLS struct {
	files   certs.Files
	host    string // the host name or IP address that other nodes dial
	current atomic.Pointer[raftCertificates]
}

// raftCertificates holds one loaded version of the Raft TLS files.
type raftCertificates struct {
	*certs.Set
	accept, dial *tls.Config
	expiry       time.Time
}

// loadRaftTLS reads the certificates of the Raft port, or returns nil if the port has no TLS. Unlike a reload, it
// accepts certificates that fail verification, because at startup there are no previous ones to fall back on. Such
// certificates cause only a warning.
func (c *Config) loadRaftTLS() (*raftTLS, error) {
	if c.Raft.TLSCert == "" {
		return nil, nil
	}
	r := &raftTLS{files: certs.Files{Cert: c.Raft.TLSCert, Key: c.Raft.TLSKey, CA: c.Raft.TLSCA}}
	r.host, _, _ = net.SplitHostPort(c.advertisedRaftAddr())
	set, err := r.files.Read()
	if err != nil {
		return nil, raftCertificateError(err)
	}
	r.setCertificates(set)
	return r, nil
}

func raftCertificateError(err error) error {
	if file := new(certs.Error); errors.As(err, &file) {
		return &optionError{"raft-tls-" + file.File, file.Error()}
	}
	return err
}

func (r *raftTLS) setCertificates(set *certs.Set) {
	own := []tls.Certificate{set.Pair}
	r.current.Store(&raftCertificates{
		Set: set, expiry: set.PeerExpiry(),
		dial: &tls.Config{MinVersion: tls.VersionTLS13, Certificates: own, RootCAs: set.Pool},
		accept: &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: own, ClientCAs: set.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
			SessionTicketsDisabled: true, // a session ticket could stay valid after the peer's CA is removed
		},
	})
}

// verifyCertificates returns an error if the files are corrupt or truncated, or if peers would reject the
// certificate.
func (r *raftTLS) verifyCertificates(set *certs.Set, now time.Time) error {
	return cmp.Or(set.Damaged, set.Truncated, set.VerifyPeer(r.host, now))
}

// configurePort makes a port use the current certificates in each handshake.
func (r *raftTLS) configurePort(p *cluster.PortConfig) {
	p.ServerTLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return r.current.Load().accept, nil }}
	p.GetClientTLS = func() *tls.Config { return r.current.Load().dial }
	p.CertificateExpiry = func() time.Time { return r.current.Load().expiry }
}

func (r *raftTLS) logCertificate(msg string, log *slog.Logger) {
	c := r.current.Load()
	log.Info(msg, "names", strings.Join(c.Names(), " "), "valid_until", formatUTC(c.expiry), "cas", len(c.CAs))
}

// warnIfInvalidOrExpiring logs a warning if other nodes will reject the current certificate, now or soon.
func (r *raftTLS) warnIfInvalidOrExpiring(now time.Time, log *slog.Logger) {
	c := r.current.Load()
	if err := r.verifyCertificates(c.Set, now); err != nil {
		log.Warn("connections to other nodes may fail with the Raft TLS files in use: replace them and send SIGHUP", "error", err)
	} else if left := c.expiry.Sub(now); left < health.CertificateNotice {
		log.Warn("the Raft certificate or its CA expires soon: renew --raft-tls-cert or --raft-tls-ca and send SIGHUP",
			"valid_until", formatUTC(c.expiry), "days_left", int(left/(24*time.Hour)))
	}
}

func (s *Server) reloadRaftTLS(ctx context.Context, a watch.Attempt) error {
	r, now := s.secrets.raft, time.Now()
	set, err := r.files.Read()
	if err == nil {
		err = r.verifyCertificates(set, now)
	}
	if err = cmp.Or(a.Confirm(), raftCertificateError(err)); err != nil {
		a.Failed("the Raft TLS files are rejected, the previous ones stay in use", s.log, s.cfg.rewordError(err))
	} else {
		r.setCertificates(set)
		s.probeRaftTLS(ctx, a)
		r.logCertificate(a.Say("the Raft TLS files are reloaded; new connections use them"), s.log)
	}
	if err == nil || !a.Retry {
		r.warnIfInvalidOrExpiring(now, s.log)
		warnIfWorldReadable("the Raft TLS key", r.files.Key, s.log)
	}
	return err
}

// probeRaftTLS tries a handshake with each other node. Open connections outlive a reload, so a CA rotation in the wrong
// order would otherwise go unnoticed until the next election.
func (s *Server) probeRaftTLS(ctx context.Context, a watch.Attempt) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	status := s.group.Status()
	for _, n := range status.Nodes {
		if n.ServerID == status.ServerID {
			continue
		}
		probes.Go(func() {
			if err := s.secrets.raft.tryHandshake(ctx, s.cfg.dialFunc(), n.Addr); err != nil {
				s.log.Warn(a.Say("a trial handshake with another node failed: if it is running, check that --raft-tls-ca on each node has the CA of the other"),
					"node", n.NodeID, "error", err)
			}
		})
	}
	probes.Wait()
}

// tryHandshake fails unless this node and the one at addr accept each other's certificates. ctx must have a deadline.
func (r *raftTLS) tryHandshake(ctx context.Context, dial network.DialFunc, addr string) error {
	c, err := dial.TLS(ctx, addr, r.current.Load().dial)
	if err != nil {
		return err
	}
	defer c.Close()
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline)
	// In TLS 1.3 the server verifies the client's certificate after the client has finished the handshake.
	// Half-close and read: an alert means rejected, and EOF means accepted.
	_ = c.CloseWrite()
	if _, err := c.Read(make([]byte, 1)); err != io.EOF {
		return err
	}
	return nil
}
