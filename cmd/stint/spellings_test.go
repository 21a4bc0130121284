package main

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/rules"
)

// encodings returns text as editors and shells save it.
func encodings(text string) []string {
	marked := "\ufeff" + text
	return []string{text, marked, toUTF16(marked, binary.LittleEndian), toUTF16(marked, binary.BigEndian)}
}

func TestSpellingsInOptions(t *testing.T) {
	for _, text := range encodings("protected-mode: false\r\nmax-memory: 512Mi\r\n") {
		c, err := parse(t, []string{"STINT_ENABLE_DEBUG_COMMAND=On"}, "--idle-timeout", "1d", "--config", file(t, "c.yaml", text))
		if err != nil || !c.Unprotected || c.MaxMemory != 512<<20 || !c.EnableDebugCommand || c.IdleTimeout != 24*time.Hour {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}
	if c, err := parse(t, nil, "--protected-mode", "True"); err != nil || c.Unprotected {
		t.Errorf("True: %+v, %v", c, err)
	}
}

func TestSecretFileEncodings(t *testing.T) {
	for _, end := range []string{"", "\n", "\r\nmore\r\n"} {
		for _, text := range encodings("secrät" + end) {
			if got, err := input.ReadSecret(file(t, "p", text), "password"); got != "secrät" || err != nil {
				t.Errorf("%q gives %q, %v", text, got, err)
			}
		}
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
		_, err := parse(t, nil, "--addr", "tls:127.0.0.1:1", "--tls-cert", cert, "--tls-key", key, "--tls-ca", cert,
			"--node-id", "a", "--raft-addr", "127.0.0.1:2", "--raft-tls-cert", cert, "--raft-tls-key", key, "--raft-tls-ca", cert)
		var out bytes.Buffer
		run(&process{[]string{"call", "--addr", "unix:/not/there", "--cacert", cert, "--cert", cert, "--key", key, "PING"}, nil, &out, &out})
		if err != nil || !strings.Contains(out.String(), "no server listens") {
			t.Errorf("%.8q: %v; %s", text, err, &out)
		}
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
