package command

import (
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// Conn is the state of one connection. Only the goroutine of the connection's session changes it.
type Conn struct {
	ID        uint64    // from 1, never reused while the server runs
	Addr      string    // the client's address
	LocalAddr string    // the listener's address
	Unix      bool      // came over a unix socket
	Cluster   bool      // came to the port for Redis Cluster clients
	Created   time.Time // when it was accepted

	User          string // "": default
	Authenticated bool   // it may run the commands of its user
	Closing       bool   // close it after the replies so far

	Proto uint8 // RESP version replies are written in
	DB    uint8 // selected database

	Fallback bool // HELLO FALLBACK: see ask.Batch.Fallback

	Name    string // CLIENT SETNAME
	LibName string // CLIENT SETINFO LIB-NAME
	LibVer  string // CLIENT SETINFO LIB-VER

	// These change only what CLIENT reports.
	Tracking bool // CLIENT TRACKING ON OPTIN
	NoLoop   bool // its option NOLOOP
	NoEvict  bool // CLIENT NO-EVICT ON
	NoTouch  bool // CLIENT NO-TOUCH ON

	// Inbox receives messages from other clients; nil: there are none.
	Inbox Inbox
}

// Inbox is for the messages of a connection that has subscribed to something.
type Inbox interface {
	Count() int             // of subscriptions
	Take(out []byte) []byte // appends the messages that have arrived
	Leave()                 // ends all subscriptions
}

// ConnCtx is what a connection command works with.
type ConnCtx struct {
	Cmd  *Command    // the current command
	Conn *Conn       // state of the connection, which the command may change
	Args [][]byte    // as sent, with the name; the number is right
	W    resp.Writer // takes exactly one reply, or none with NotApplied

	// NotApplied says why the cluster could not run the command, which has certainly changed nothing; empty:
	// it ran. The session replies it.
	NotApplied string
}
