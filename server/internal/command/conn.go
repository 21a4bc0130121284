package command

import (
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Conn is the state of one connection. Only the goroutine of the connection's session changes it.
type Conn struct {
	ID        uint64    // starts at 1, and is never reused while the server runs
	Addr      string    // the client's address
	LocalAddr string    // the listener's address
	Unix      bool      // the client connected over a unix socket
	Cluster   bool      // the client connected to the port for Redis Cluster clients
	Created   time.Time // when the connection was accepted

	User          string // ACL user that the client has logged in as; empty means the default user
	Authenticated bool   // the client has logged in, or needs no login
	Closing       bool   // close the connection after sending the pending replies

	Proto uint8 // RESP version of the replies
	DB    uint8 // selected database

	Fallback bool // HELLO FALLBACK: see dispatch.Batch.Fallback

	Name    string // CLIENT SETNAME
	LibName string // CLIENT SETINFO LIB-NAME
	LibVer  string // CLIENT SETINFO LIB-VER

	// The following flags affect only the output of CLIENT.
	Tracking bool // CLIENT TRACKING ON OPTIN
	NoLoop   bool // CLIENT TRACKING … NOLOOP
	NoEvict  bool // CLIENT NO-EVICT ON
	NoTouch  bool // CLIENT NO-TOUCH ON

	// Inbox receives pub/sub messages. It is nil if the connection has not used pub/sub.
	Inbox Inbox
}

// OperatorName is the client name of the operator commands and the admin UI. They must probe for whatever an operator
// types, which may be a credential, so SLOWLOG and ACL LOG keep no args or keys of a connection with this name.
const OperatorName = "stint-operator"

// Inbox buffers the pub/sub messages for a subscribed connection.
type Inbox interface {
	Count() int             // returns the number of subscriptions
	Take(out []byte) []byte // appends the messages that have arrived
	Leave()                 // ends all subscriptions
}

// ConnCtx is the execution context of a connection command.
type ConnCtx struct {
	Cmd  *Command    // the current command
	Conn *Conn       // state of the connection, which the command may change
	Args [][]byte    // Args[0] is the command name; the arity is already checked
	W    resp.Writer // the command must write exactly one reply, or none if it sets NotApplied

	// NotApplied is the reason why the cluster could not run the command. The command sets it only if definitely
	// nothing was changed. The session then writes the error reply.
	NotApplied string
}
