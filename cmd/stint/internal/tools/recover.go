package tools

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/input"
)

// peerProbeTime is added to --timeout, to give the node time to contact the other nodes.
const peerProbeTime = 3 * time.Second

// recoverCommand is `stint recover [NODE…]`.
type recoverCommand struct {
	Nodes []string `arg:"" optional:"" mixed:"" name:"[node…]" help:"If several nodes survive, the --node-id of each. Default: only this node."`

	Yes bool   `help:"Skip the confirmation."`
	Dir string `help:"Data directory of a stopped node. If a server is using it, that is reached at --addr." default:"./stint-data" placeholder:"DIR"`

	Join        []string `help:"For a stopped node, as for the server: more Raft addresses at which to look for other nodes." placeholder:"ADDR,…"`
	RaftTLSCert string   `name:"raft-tls-cert" help:"For a stopped node, as for the server." placeholder:"FILE"`
	RaftTLSKey  string   `name:"raft-tls-key" help:"For a stopped node, as for the server." placeholder:"FILE"`
	RaftTLSCA   string   `name:"raft-tls-ca" help:"For a stopped node, as for the server." placeholder:"FILE"`

	Remote
}

// Recover returns `stint recover`.
func Recover() *cli.Command {
	c := new(recoverCommand)
	c.command = cli.New("recover", "Cut a cluster that has lost its quorum down to the survivors.", c, func(p *cli.Process) (int, error) {
		err := c.run(p)
		if replyErr, ok := errors.AsType[replyError](err); ok {
			err = errors.New(strings.TrimPrefix(replyErr.withAdvice(), "ERR "))
		}
		switch {
		case errors.As(err, new(cli.OptionError)):
			return cli.ExitUsage, err
		case err != nil:
			return cli.ExitFailure, err
		}
		return cli.ExitOK, nil
	})
	return c.command
}

// Help returns the long description for --help.
func (*recoverCommand) Help() string {
	return `Run it on a node that has its data, when most voters are lost for good. It fails while there is a leader or a quorum. ` +
		`A running node then exits with code 1, and recovers when its service manager starts it again. Empty nodes join by themselves.

Examples:
  stint recover --config /etc/stint/stint.yaml
  stint recover n1 n2                      two survivors: run this on both
`
}

func (c *recoverCommand) run(p *cli.Process) error {
	c.dial = p.Dial
	lock, err := c.lockStoppedNodeDir()
	if err != nil {
		return err
	}
	request, next := c.recoverRunningNode, "The node exits in a moment, and recovers when systemd, Compose or Kubernetes restarts it. Without those, start it within 15 minutes."
	if lock != nil {
		defer func() { _ = lock.Release() }()
		request, next = c.recoverStoppedNode, "Start the node within 15 minutes, and it recovers. After that the request expires."
	}
	plan, err := request(c.Yes)
	if err != nil {
		return err
	}
	for _, line := range plan {
		fmt.Fprintln(p.Stdout, input.Printable(line))
	}
	fmt.Fprintln(p.Stdout, "\nUsage that only the dropped nodes have recorded is lost. If they can come back, wait for them instead.\n"+
		"Keep clients away from any that return with their data: together they could form a second cluster. Back them up before you empty them.")
	if !c.Yes {
		if err := confirmRecovery(p); err != nil {
			return err
		}
		if _, err := request(true); err != nil { // the confirmed request repeats the safety checks
			return err
		}
	}
	if len(c.Nodes) > 1 {
		next += "\nRun the same command on each of the other nodes that are kept, if you have not yet."
	}
	_, err = fmt.Fprintf(p.Stdout, "The recovery is requested. %s\nNodes with empty data directories then join by themselves.\n", next)
	return err
}

func confirmRecovery(p *cli.Process) error {
	if !p.Attended {
		return errors.New("nothing is changed, because this needs a confirmation: give --yes")
	}
	fmt.Fprint(p.Stderr, "Recover the cluster? [y/N] ")
	line, _ := bufio.NewReader(p.Stdin).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return errors.New("nothing is changed: type yes, or give --yes")
	}
	return nil
}

// lockStoppedNodeDir locks the data directory of a stopped node. It returns nil if the command should contact a
// running server instead. The command line takes precedence over the environment and the config file, which usually
// set both --dir and --addr.
func (c *recoverCommand) lockStoppedNodeDir() (*persist.DirLock, error) {
	typed := c.command.Typed("dir") != nil
	if !typed && c.command.Typed("addr") != nil {
		return nil, nil
	}
	holds, err := persist.ScanDir(c.Dir)
	switch {
	case !typed && !holds.RaftLog:
		return nil, nil
	case err != nil:
		return nil, err
	case !holds.RaftLog:
		return nil, fmt.Errorf("the directory %s holds no Raft log: run stint recover on a node of the cluster that has its data", c.Dir)
	}
	lock, err := persist.LockDir(c.Dir)
	switch inUse := errors.Is(err, persist.ErrLocked); {
	case inUse && typed && !c.command.Given("addr"): // require --addr, because the default address may belong to another node
		return nil, fmt.Errorf("a server is using %s: give its --addr or its --config, or stop it", c.Dir)
	case inUse, err != nil && !typed:
		return nil, nil
	}
	return lock, err
}

func (c *recoverCommand) recoverRunningNode(confirmed bool) (plan []string, err error) {
	q, err := c.connect()
	if errors.Is(err, errNoListener) {
		return nil, fmt.Errorf("no server listens at %s, and %s is not the directory of a stopped node that this user can write: give --addr, --dir or --config", c.Addr[0], c.Dir)
	} else if err != nil {
		return nil, err
	}
	defer q.Conn.Close()
	_ = q.Conn.SetDeadline(time.Now().Add(c.Timeout + peerProbeTime))
	action := "PLAN"
	if confirmed {
		action = "CONFIRM"
	}
	r, err := q.call(append([]string{"RAFT", "RECOVER", action}, c.Nodes...)...)
	if err != nil && confirmed && !errors.As(err, new(replyError)) {
		return nil, fmt.Errorf("the recovery may or may not have been requested (check the node's log): %w", err)
	}
	if errorCode(err) == "NOPERM" {
		return nil, replyError(err.Error() + "; a recovery needs a --user with +raft|recover and write access to all keys (~*)")
	}
	for _, line := range r.Items {
		plan = append(plan, line.Text)
	}
	return plan, err
}

func (c *recoverCommand) recoverStoppedNode(confirmed bool) (plan []string, err error) {
	if !ownsFile(filepath.Join(c.Dir, persist.LogFileName)) { // opening the log may create files, which the server must be able to write
		return nil, fmt.Errorf("the files in %s belong to another user: run the command as that user, such as with sudo -u stint", c.Dir)
	}
	port := &cluster.PortConfig{Join: c.Join, Dial: c.dial}
	port.ClientTLS, err = c.raftTLS()
	if err != nil {
		return nil, err
	}
	snapshots, err := persist.OpenSnapshots(filepath.Join(c.Dir, persist.SnapshotDir), persist.SnapshotOptions{})
	if err != nil {
		return nil, err
	}
	log, err := persist.OpenLog(filepath.Join(c.Dir, persist.LogFileName), persist.LogOptions{})
	if err != nil {
		return nil, err
	}
	if err = snapshots.Check(log); err == nil {
		plan, err = cluster.RecoverStopped(context.Background(), cluster.Config{Log: log, Snapshots: snapshots, Port: port}, c.Nodes, confirmed)
	}
	return plan, errors.Join(err, log.Close())
}

// raftTLS returns the configuration for calls to other nodes, or nil if they have no TLS.
func (c *recoverCommand) raftTLS() (*tls.Config, error) {
	switch {
	case c.RaftTLSCert+c.RaftTLSKey+c.RaftTLSCA == "":
		return nil, nil
	case c.RaftTLSCert == "" || c.RaftTLSKey == "" || c.RaftTLSCA == "":
		return nil, cli.Invalid("raft-tls-cert", "--raft-tls-cert, --raft-tls-key and --raft-tls-ca belong together: give all or none")
	}
	config, err := (&Remote{Cert: c.RaftTLSCert, Key: c.RaftTLSKey, Cacert: c.RaftTLSCA}).tlsConfig()
	if wrong, ok := errors.AsType[cli.OptionError](err); ok {
		_, text, _ := strings.Cut(err.Error(), ": ")
		return nil, cli.Invalid(map[string]string{"cert": "raft-tls-cert", "cacert": "raft-tls-ca"}[wrong.Option()], text)
	}
	return config, err
}
