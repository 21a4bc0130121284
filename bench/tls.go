package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/bench/internal/load"
)

const (
	tlsTable = "tls"

	// certificateFile holds the certificate and its key, in the server's directory.
	certificateFile = "tls.pem"
	// password is required by every server that uses TLS.
	password = "benchmark"
	// cipherSuite is what Go chooses on a processor with AES instructions. OpenSSL would choose AES-256.
	cipherSuite = "TLS_AES_128_GCM_SHA256"
)

// clientTLS does not verify certificates, because this program starts every server itself, on loopback.
var clientTLS = &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13}

// certificatePEM returns the self-signed certificate and the key that all servers of a run share.
var certificatePEM = sync.OnceValues(func() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(1, 0, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	keyBytes, err := x509.MarshalPKCS8PrivateKey(key)
	return slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyBytes})), err
})

func writeCertificate(dir string) error {
	text, err := certificatePEM()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, certificateFile), text, 0o600)
}

// withTLS returns a copy of the single-node deployment s that requires TLS and a password.
func (s deployment) withTLS() deployment {
	plain := s.args
	s.args = func(i int, addrs []string) []string {
		args := append(plain(i, addrs), "--requirepass", password)
		if at := slices.Index(args, "--addr"); at >= 0 { // stint
			args[at+1] = "tls:" + args[at+1]
			return append(args, "--tls-cert", certificateFile, "--tls-key", certificateFile)
		}
		args[slices.Index(args, "--port")] = "--tls-port"
		return append(args, "--port", "0", "--tls-cert-file", certificateFile, "--tls-key-file", certificateFile,
			"--tls-auth-clients", "no", "--tls-protocols", "TLSv1.3", "--tls-ciphersuites", cipherSuite)
	}
	return s
}

// usesTLS reports whether the process has the flags of withTLS.
func (p *process) usesTLS() bool { return slices.Contains(p.args, certificateFile) }

// targetLoad returns c with the address and the credentials of the process.
func (p *process) targetLoad(c load.Config) load.Config {
	c.Addr = p.addr
	if p.usesTLS() {
		c.TLS = clientTLS
		c.Password = password
	}
	return c
}

// planTLS plans the table that compares THROTTLE with the peer's counter over TLS, without persistence.
func (r *benchRun) planTLS(p program) tablePlan {
	subjects := []subject{
		{name: stintThrottle, deployment: p.newDeployment("none", 1).withTLS(), request: throttle},
		{name: r.peer.name + " INCR", deployment: r.peer.newDeployment("", 1).withTLS(), request: incr, versus: stintThrottle},
	}
	// Triple the duration, because redis-benchmark includes its handshakes in a measurement.
	return r.planRequestTable(tlsTable, 9, manyKeys, 3*r.duration, pipelinedShapes(1, 16), subjects)
}
