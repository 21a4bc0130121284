package server

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/introspect"
	"github.com/stint-dev/stint/server/transport"
)

// CertificateError is the former name of [transport.CertificateError].
//
// Deprecated: Use transport.CertificateError.
type CertificateError = transport.CertificateError

// CertificateFiles is the former name of [transport.CertificateFiles].
//
// Deprecated: Use transport.CertificateFiles.
type CertificateFiles = transport.CertificateFiles

// CertificateInfo is the former name of [transport.CertificateInfo].
//
// Deprecated: Use transport.CertificateInfo.
type CertificateInfo = transport.CertificateInfo

// Certificates is the former name of [transport.Certificates].
//
// Deprecated: Use transport.Certificates.
type Certificates = transport.Certificates

// PersistInfo is the former name of [store.SaveStatus].
//
// Deprecated: Use store.SaveStatus. Some fields have changed: see docs/reference/compatibility.md.
type PersistInfo = store.SaveStatus

// Persister is the former name of [introspect.Persister].
//
// Deprecated: Use introspect.Persister.
type Persister = introspect.Persister

// LoadCertificates reads the files for TLS.
//
// Deprecated: Use [transport.LoadCertificates].
func LoadCertificates(files CertificateFiles) (*Certificates, error) {
	return transport.LoadCertificates(files)
}
