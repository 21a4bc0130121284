package embedded

import (
	"errors"
	"io/fs"
	"os"

	"github.com/stint-dev/stint/server/internal/network/certs"
)

// skipMissingSecrets clears the options of secret files that do not exist, if Standalone.MissingSecret is set. It
// must run after applyDefaultsAndValidate, whose checks depend on which options are set. If only some files of a
// TLS set are missing, it validates the others as far as possible.
func (c *Config) skipMissingSecrets() error {
	if c.Standalone == nil || c.Standalone.MissingSecret == nil {
		return nil
	}
	skip := func(paths ...*string) (skipped bool) {
		for _, path := range paths {
			if _, err := os.Stat(*path); *path != "" && errors.Is(err, fs.ErrNotExist) {
				c.Standalone.MissingSecret(*path)
				*path, skipped = "", true
			}
		}
		return skipped
	}
	if skip(&c.PasswordFile) {
		c.Password = "unknown" // a dummy value: validation of the ACL file depends on whether a password is set
	}
	skip(&c.ACLFile, &c.HTTPTokenFile, &c.HTTPPreviousTokenFile, &c.Upstream.PasswordFile)
	for _, set := range []struct {
		prefix        string // common prefix of the flag names
		cert, key, ca *string
	}{
		{"tls-", &c.TLSCert, &c.TLSKey, &c.TLSCA},
		{"raft-tls-", &c.Raft.TLSCert, &c.Raft.TLSKey, &c.Raft.TLSCA},
		{"upstream-tls-", &c.Upstream.TLSCert, &c.Upstream.TLSKey, &c.Upstream.TLSCA},
	} {
		if !skip(set.cert, set.key, set.ca) {
			continue
		}
		var err error
		if *set.cert != "" && *set.key != "" {
			_, err = certs.Files{Cert: *set.cert, Key: *set.key}.Read()
		}
		if err == nil && *set.ca != "" {
			_, err = certs.ReadCAs(*set.ca)
		}
		if file, ok := errors.AsType[*certs.Error](err); ok {
			return optionErrorf(set.prefix+file.File, "%v", file)
		}
		*set.cert, *set.key, *set.ca = "", "", ""
	}
	return nil
}
