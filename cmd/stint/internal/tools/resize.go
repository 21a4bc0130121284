package tools

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
	"github.com/stint-dev/stint/server/input"
)

// resizeCommand is `stint resize`.
type resizeCommand struct {
	Members string   `help:"The new members file." placeholder:"FILE"`
	Join    []string `help:"Raft addresses of nodes that may be about to leave. If no cluster responds, the command succeeds only if these are given and none of their host names resolves." placeholder:"ADDR,…"`

	RaftTLSCert string `name:"raft-tls-cert" help:"PEM file of a node's certificate for the Raft port." placeholder:"FILE"`
	RaftTLSKey  string `name:"raft-tls-key" help:"PEM file of the private key of --raft-tls-cert." placeholder:"FILE"`
	RaftTLSCA   string `name:"raft-tls-ca" help:"PEM file of the CAs that sign the nodes' certificates." placeholder:"FILE"`

	Timeout time.Duration `help:"How long to keep trying." default:"30s" placeholder:"DURATION"`
	Config  string        `help:"YAML file of a node, to read these options from." placeholder:"FILE"`
}

// Help returns the long description for --help.
func (*resizeCommand) Help() string {
	return "Run it before you stop several nodes for good. It demotes the members that the file omits, so that the quorum no longer depends on " +
		"them, and promotes any demoted member that the file lists. Demoted nodes serve clients until they stop. It connects to the Raft " +
		"ports." + `

If the file omits a member and also lists an unknown address, the command assumes a typo and
changes nothing.

Exit code 0: the omitted nodes may stop. 1: they must not.`
}

// Validate checks the command-line values after parsing.
func (c *resizeCommand) Validate() error {
	for _, addr := range c.Join {
		if err := input.CheckHostPort(addr); err != nil {
			return cli.Invalid("join", err.Error())
		}
	}
	switch {
	case c.Members == "":
		return cli.Invalid("members", "the new members file is required")
	case c.Timeout <= 0:
		return cli.Invalid("timeout", "must be positive")
	case (c.RaftTLSCert == "") != (c.RaftTLSKey == "") || (c.RaftTLSCert == "") != (c.RaftTLSCA == ""):
		return cli.Invalid("raft-tls-cert", "--raft-tls-cert, --raft-tls-key and --raft-tls-ca belong together: give all or none")
	}
	return nil
}

// RaftTLS returns the configuration for calls to Raft ports, or nil if they have no TLS.
func RaftTLS(r embedded.Raft) (*tls.Config, error) {
	if r.TLSCert == "" {
		return nil, nil
	}
	return (&Remote{Cacert: r.TLSCA, Cert: r.TLSCert, Key: r.TLSKey}).tlsConfig()
}

func (c *resizeCommand) run(p *cli.Process) (int, error) {
	members, err := embedded.Raft{MembersFile: c.Members}.Members()
	if err != nil {
		return cli.ExitUsage, err
	}
	cfg := cluster.ResizeConfig{Members: members, Join: c.Join, Dial: p.Dial, Report: func(step string) { fmt.Fprintln(p.Stdout, step) }}
	cfg.MustRespond = len(c.Join) == 0 // --join is meant for a deployment hook, which also runs before the cluster exists
	if c.RaftTLSCert != "" {
		// Missing certificates are only a warning, because before the first installation there are neither
		// certificates nor nodes. If a node does exist, the handshake fails.
		cfg.TLS, err = RaftTLS(embedded.Raft{TLSCA: c.RaftTLSCA, TLSCert: c.RaftTLSCert, TLSKey: c.RaftTLSKey})
		if err != nil {
			fmt.Fprintf(p.Stderr, "warning: no node can be contacted without --raft-tls-cert, --raft-tls-key and --raft-tls-ca: %v\n", err)
			cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	if err := cluster.Resize(ctx, cfg); err != nil {
		return cli.ExitFailure, err
	}
	_, err = fmt.Fprintln(p.Stdout, "the cluster is ready for the list in", c.Members)
	return cli.ExitOK, err
}
