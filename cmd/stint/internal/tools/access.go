package tools

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/input"
)

// Access holds the options that `stint backup` and `stint restore` use to connect to a running server. Unlike
// Remote, it reads the server's configured address and password only on demand, because both commands also work
// without a server.
type Access struct {
	User         string `help:"User of the running server's --aclfile." placeholder:"NAME"`
	PasswordFile string `help:"File whose first line is the password. Default: the server's own, from STINT_REQUIREPASS_FILE, STINT_REQUIREPASS or --config." placeholder:"FILE"`
	Cacert       string `help:"PEM file of the CAs that may have signed the server's certificate." placeholder:"FILE"`
	Cert         string `help:"PEM file of a certificate to show to the server." placeholder:"FILE"`
	Key          string `help:"PEM file of the key of --cert." placeholder:"FILE"`
	Sni          string `help:"Name in the server's certificate. Default: the host of its address." placeholder:"NAME"`

	command *cli.Command
}

func (a *Access) validate() error {
	if (a.command.Typed("cert") != nil || a.command.Typed("key") != nil) && (a.Cert == "") != (a.Key == "") {
		return cli.Invalid("cert", "--cert and --key must be given together")
	}
	return nil
}

// serverOptions holds the server's own address and password, as read from the environment or the config file.
type serverOptions struct {
	Addr            []string `help:""`
	RequirepassFile string   `rival:"requirepass" help:""`
	Requirepass     string   `rival:"requirepass-file" help:""`
}

// endpoint is a running server to back up or to restore.
type endpoint struct {
	Remote
	inherit func() (serverOptions, error) // loads the server's own password on demand; nil if Remote already has the password
}

func (e *endpoint) String() string { return e.Addr[0] }

// endpointAt returns the endpoint for addrs. flag names the option that gave them, for error messages.
func (a *Access) endpointAt(p *cli.Process, flag string, addrs ...string) (*endpoint, error) {
	if len(addrs) == 0 {
		return nil, cli.Invalid(flag, "an address is needed")
	}
	e := &endpoint{
		Addr: addrs, User: a.User, RequirepassFile: a.PasswordFile, Cacert: a.Cacert, Cert: a.Cert, Key: a.Key, Sni: a.Sni,
		Timeout: 10 * time.Second, command: a.command, addrFlag: flag,
		dial: p.Dial, hint: "give --" + flag + " the address of a running server, or --dir the directory of a stopped one",
	}
	if e.Cert == "" { // STINT_KEY may be meant for something else
		e.Key = ""
	}
	if err := e.expandURLIntoOptions(); err != nil {
		return nil, cli.Invalid(flag, err.Error())
	}
	e.Addr = extendTLSToList(e.Addr)
	if err := input.CheckAddr(e.Addr[0]); err != nil {
		return nil, cli.Invalid(flag, err.Error())
	}
	if e.RequirepassFile == "" && e.Requirepass == "" {
		e.inherit = func() (own serverOptions, err error) {
			err = a.command.Inherit(p, &own)
			return own, err
		}
	}
	return e, nil
}

// configuredEndpoint returns the server that the environment or the config file names, or nil. There is no default
// address, so the password is never sent to an address that the user did not configure.
func (a *Access) configuredEndpoint(p *cli.Process, flag string) (*endpoint, error) {
	var own serverOptions
	if err := a.command.Inherit(p, &own); err != nil || len(own.Addr) == 0 {
		return nil, err
	}
	e, err := a.endpointAt(p, flag, own.Addr...)
	if err != nil {
		return nil, errors.New("the address from STINT_ADDR or --config is not valid as " + err.Error())
	}
	return e, e.inheritPassword()
}

// inheritPassword loads the password from the server's own options, unless the command was given a password.
func (e *endpoint) inheritPassword() error {
	if e.inherit == nil {
		return nil
	}
	own, err := e.inherit()
	e.RequirepassFile, e.Requirepass, e.inherit = own.RequirepassFile, own.Requirepass, nil
	return err
}

// connectAndSend connects and sends the first command with callTransferStep.
//
// The password from the environment or the config file may not be meant for an address given on the command line.
// For such an address, the password is sent only if a user is given or the server replies NOAUTH.
func (e *endpoint) connectAndSend(timeout time.Duration, first ...string) (*respClient, error) {
	if e.User != "" {
		if err := e.inheritPassword(); err != nil {
			return nil, err
		}
	}
	q, err := e.connect()
	if err != nil {
		return nil, err
	}
	if _, err = q.callTransferStep(timeout, first...); err == nil {
		return q, nil
	}
	_ = q.Conn.Close()
	if errorCode(err) != "NOAUTH" || e.inherit == nil {
		return nil, fmt.Errorf("the server at %s: %w", e, err)
	}
	if err := e.inheritPassword(); err != nil {
		return nil, err
	}
	return e.connectAndSend(timeout, first...)
}

// How long the server may be silent during one step of a backup or restore.
const (
	// partTimeout applies to one part of the file. The server is silent while it receives a part, or while it
	// fetches a part from another shard.
	partTimeout = 30 * time.Second
	// wholeStateTimeout applies while the server takes the snapshot of a backup, or verifies a whole upload.
	wholeStateTimeout = 5 * time.Minute
)

// callTransferStep is like callString, but fails if the server is silent for timeout. A reply that keeps arriving
// may take any time.
func (a *respClient) callTransferStep(timeout time.Duration, args ...string) (string, error) {
	_ = a.Conn.SetDeadline(time.Now().Add(timeout))
	a.IdleTimeout = timeout
	defer func() { a.IdleTimeout = 0 }()
	return a.callString(args...)
}

// errorCode returns the first word of a server's error reply, or "" if err is not a replyError.
func errorCode(err error) string {
	var replyErr replyError
	errors.As(err, &replyErr)
	code, _, _ := strings.Cut(string(replyErr), " ")
	return code
}
