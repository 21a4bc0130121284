package main

import (
	"strings"
	"testing"
)

func TestOptionsOfTLSBelongTogether(t *testing.T) {
	const valid = "--tls-cert: the certificate cannot be read" // files are read last
	for _, x := range []struct{ args, want string }{
		{"--addr tls:127.0.0.1:1 --tls-cert c --tls-key k", valid},
		{"--addr tls:[::1]:1 --addr 127.0.0.1:1 --tls-cert c --tls-key k --tls-ca a", valid},
		{"--addr tls::0 --addr :0 --tls-cert c --tls-key k", valid},
		{"--addr tls:127.0.0.1:1", "--tls-cert: a certificate is needed for tls:127.0.0.1:1"},
		{"--addr tls:127.0.0.1:1 --tls-key k", "--tls-cert: a certificate is needed"},
		{"--addr tls:127.0.0.1:1 --tls-ca a", "--tls-cert: a certificate is needed"},
		{"--addr tls:127.0.0.1:1 --tls-cert c", "--tls-key: the private key file"},
		{"--tls-cert c", "--tls-cert: no address has TLS"},
		{"--tls-key k", "--tls-key: no address has TLS"},
		{"--tls-ca a", "--tls-ca: no address has TLS"},
		{"--addr unix:/x --tls-cert c --tls-key k", "--tls-cert: no address has TLS"},
		{"--addr tls:127.0.0.1:1 --addr 127.0.0.1:1 --tls-cert c --tls-key k", "--addr: 127.0.0.1:1 is given with and without TLS"},
		{"--addr tls:127.0.0.1:1 --addr tls:127.0.0.1:1 --tls-cert c --tls-key k", `--addr: "tls:127.0.0.1:1" is given twice`},
		{"--addr tls:", `--addr: "tls:" is not an address: want tls:host:port`},
		{"--addr tls:6390", `--addr: "tls:6390" is not an address: want tls:host:port`},
		{"--addr tls:127.0.0.1:x", `--addr: "127.0.0.1:x" has no port`},
		{"--addr tls:unix:/x", "--addr: "},
		{"--pprof-addr 127.0.0.1:6060", ""},
		{"--pprof-addr localhost:0", ""},
		{"--pprof-addr [::1]:0", ""},
		{"--pprof-addr 6060", `--pprof-addr: "6060" is not an address`},
		{"--pprof-addr :6060", "--pprof-addr: "},
		{"--pprof-addr 0.0.0.0:6060", "can be reached by other machines"},
		{"--pprof-addr unix:/x", "--pprof-addr: "},
	} {
		_, err := parse(t, nil, strings.Fields(x.args)...)
		if (err == nil) != (x.want == "") || (err != nil && !strings.Contains(err.Error(), x.want)) {
			t.Errorf("%s: %v, want %q", x.args, err, x.want)
		}
	}
}
