//go:build integration && unix

package e2e

import (
	"os/exec"
	"strings"
	"testing"
)

// TestDocumentedCertificatesPassStrictVerification runs the openssl recipes of docs/operate/security.md. Python verifies
// strictly from 3.13 on, and then rejects a CA without keyUsage, which Go and a plain openssl verify accept.
func TestDocumentedCertificatesPassStrictVerification(t *testing.T) {
	t.Parallel()
	if version, _ := exec.Command("openssl", "version").Output(); !strings.HasPrefix(string(version), "OpenSSL 3") {
		t.Skip("the recipes need OpenSSL 3")
	}
	dir := t.TempDir()
	run := func(text string) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", text)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", text, err, out)
		}
	}
	for _, b := range blocks(t, "docs/operate/security.md") {
		if kind, text := b[1], b[2]; kind == "sh" {
			run(text)
		}
	}
	run("openssl verify -x509_strict -purpose sslserver -verify_ip 10.0.0.1 -CAfile tls.crt tls.crt")
	for _, purpose := range []string{"sslserver", "sslclient"} {
		run("openssl verify -x509_strict -purpose " + purpose + " -CAfile nodes.crt n1.crt n2.crt n3.crt")
	}
}
