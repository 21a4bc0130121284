package server

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestDeprecatedLoadCertificates(t *testing.T) {
	absent := filepath.Join(t.TempDir(), "absent")
	_, err := LoadCertificates(CertificateFiles{Cert: absent, Key: absent})
	if as := (*CertificateError)(nil); !errors.As(err, &as) {
		t.Errorf("got %v, want a CertificateError", err)
	}
}
