package command

import (
	"errors"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// This file has the errors that several commands use or that programs match. An error is one line. Its first word
// is a stable error code. Some clients retry automatically after certain codes (LOADING, CLUSTERDOWN, TRYAGAIN,
// READONLY), so only ErrDown, which guarantees that nothing was applied, may use one of them. The rest of the line
// is for people, and says which argument is wrong and what is allowed. Text from a client is included only through
// policy.Quote, which escapes and truncates it.

// Errors without arguments.
const (
	ErrSyntax     = check.ErrSyntax
	ErrInternal   = "ERR internal error: the command was not run"
	ErrWrongType  = "WRONGTYPE the key already holds another kind of limiter: use another key, or DEL this one first"
	ErrNoRefund   = "WRONGTYPE the key holds leases, which REFUND cannot give back: use RELEASE"
	ErrOOM        = "OOM the memory limit is reached: nothing new can be stored until keys expire or --max-memory is raised"
	ErrLeaseCost  = "ERR the lease with this id has another cost: renew it with the same cost, or use a new id"
	ErrNoAuth     = "NOAUTH Authentication required."
	ErrWrongPass  = "WRONGPASS invalid username-password pair or user is disabled."
	ErrNoProto    = "NOPROTO unsupported protocol version"
	ErrNoPassword = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
	ErrNoCluster  = "ERR This instance has cluster support disabled"
	ErrNoDebug    = "ERR DEBUG command not allowed: start the server with --enable-debug-command"
)

// maxShownArgs is how many arguments of an unknown command its error shows.
const maxShownArgs = 8

// ErrDown is the error for a request that could not be decided and was definitely not applied. Some clients respond
// by resending the whole pipeline.
func ErrDown(why string) string { return "CLUSTERDOWN no decision can be made: " + why }

// ErrIndeterminate is the error for a request that may have been applied. Unlike CLUSTERDOWN, it does not make
// Redis clients retry.
func ErrIndeterminate(why string) string { return "INDETERMINATE outcome unknown: " + why }

// ErrArity is the error for too few or too many arguments. Redis commands get Redis's exact message, which clients
// and their tests expect. For stint's own commands, the usage is appended.
func ErrArity(c *Command) string {
	line := "ERR wrong number of arguments for '" + c.full + "' command"
	if !c.isRedisCommand() {
		line += ": " + c.Usage()
	}
	return line
}

// ErrUnknown is the error for a command that is not in the table.
func ErrUnknown(args [][]byte) string {
	if len(args) == 0 {
		return "ERR empty command"
	}
	var b strings.Builder
	b.WriteString("ERR unknown command " + policy.Quote(args[0]) + ", with args beginning with: ")
	for i := 1; i < len(args) && i <= maxShownArgs; i++ {
		b.WriteString(policy.Quote(args[i]) + " ")
	}
	return b.String() + unknownHints[strings.ToLower(string(args[0]))]
}

// unknownHints maps some unsupported Redis commands to a hint that names the alternative and its page in the
// manual.
var unknownHints = func() map[string]string {
	hints := map[string]string{}
	for names, hint := range map[string]string{
		"monitor":           "use INFO to monitor the server: see docs/reference/info.md",
		"shutdown":          "SIGTERM stops the server and loses nothing: see docs/operate/configuration.md#signals",
		"replicaof slaveof": "use --join to add a node to a cluster: see docs/operate/clusters.md",
	} {
		for name := range strings.FieldsSeq(names) {
			hints[name] = "(" + hint + ")"
		}
	}
	return hints
}()

// ErrUnknownSub is the error for a subcommand that the container does not have.
func ErrUnknownSub(container string, arg []byte) string {
	return "ERR unknown subcommand " + policy.Quote(arg) + ". Try " + strings.ToUpper(container) + " HELP."
}

// ErrInvalid is the error for an invalid argument. The parameter what is the argument's name, and want describes
// the allowed values.
func ErrInvalid(what string, arg []byte, want string) string {
	return check.ErrInvalid(what, arg, want)
}

// ErrFill is the error for a bucket whose capacity and rate are each valid, but which would take too long to
// refill.
func ErrFill(capacity, rate []byte) string {
	return "ERR capacity " + policy.Quote(capacity) + " at rate " + policy.Quote(rate) +
		" takes more than 146 years to fill: want a lower capacity or a higher rate"
}

// ErrPolicy is the error for an invalid policy definition.
func ErrPolicy(err *policy.Error) string { return "ERR " + err.Error() }

// ErrNamedKey is the error for a key that is too long together with its policy's name.
func ErrNamedKey(name, key []byte) string {
	if maxKeyLenForPolicy(name) < 1 {
		return ErrInvalid("inline policy", name, "at most "+strconv.Itoa(maxKeyLenForPolicy(nil)-1)+" bytes")
	}
	return ErrInvalid("key", key, "1 to "+strconv.Itoa(maxKeyLenForPolicy(name))+" bytes under this policy")
}

// ErrModeOf is the error for an option that an algorithm does not have.
func ErrModeOf(option, algorithm string) string {
	return "ERR option " + option + " does not work with " + algorithm
}

// ErrCursor is Redis's error for an invalid SCAN cursor.
const ErrCursor = "ERR invalid cursor"

// ErrPattern is the error for a pattern that is too long.
func ErrPattern(arg []byte) string {
	return ErrInvalid("pattern", arg, "at most 4096 bytes, all patterns of a command together")
}

// ErrOption is the error for an unknown option. want lists the valid ones, as in "PEEK, FORCE or ATMOST".
func ErrOption(arg []byte, want string) string { return ErrInvalid("option", arg, want) }

// ErrEngine converts an engine error to an error line.
func ErrEngine(err error) string {
	switch {
	case errors.Is(err, engine.ErrWrongType):
		return ErrWrongType
	case errors.Is(err, engine.ErrOOM):
		return ErrOOM
	case errors.Is(err, limit.ErrLeaseCost):
		return ErrLeaseCost
	}
	return "ERR " + err.Error()
}
