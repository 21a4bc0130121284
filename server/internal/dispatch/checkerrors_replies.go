package dispatch

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// MayHaveError reports whether replies may contain an error reply. It is a cheap filter for the hot path, as most
// replies contain no '-' byte.
func MayHaveError(replies []byte) bool {
	for at := 0; ; at++ {
		i := bytes.IndexByte(replies[at:], '-')
		if i < 0 {
			return false
		}
		at += i
		if at == 0 || replies[at-1] == '\n' {
			return true
		}
	}
}

// Reply records a command's reply if it is an error. For EXEC, it records the first error among the transaction's
// replies.
func (e *CheckErrors) Reply(cmd *command.Command, reply []byte, client string) {
	if len(reply) > 0 && reply[0] == '*' && cmd.Name == "exec" {
		replies := resp.NewCursor(reply)
		replies.Next()
		reply = replies.Rest()
		for len(reply) > 0 && reply[0] != '-' {
			reply = reply[resp.ReplySize(reply):]
		}
	}
	if line, failed := resp.ErrorOf(reply); failed {
		e.recordCommandError(cmd, string(line), client)
	}
}

// IsExpectedError reports whether reply is an error that leaves no caller unlimited.
//
// One such error rejects a report, whose request has been decided already. By the other, a client learns what
// became of a request that it has given up. The client claims the request's ID with a forced LIMIT of cost 0, which
// limits nothing. That is an error if the request has arrived, or if its algorithm has no FORCE.
func IsExpectedError(cmd *command.Command, args [][]byte, reply []byte) bool {
	if command.IsReport(cmd, args) {
		return len(reply) > 0 && reply[0] == '-'
	}
	if cmd.Name != "limit" || len(reply) == 0 || reply[0] != '-' || classifyError(string(reply[1:])) != causeInvalid {
		return false
	}
	claim := check.Parse(check.CmdLimit, args)
	defer claim.Free()
	if claim.Mode != limit.Force || len(claim.Limits) != 1 {
		return false
	}
	only := &claim.Limits[0]
	return only.Cost == 0 && claim.IDOf(only) != nil
}

// Refused records the error of a command that was rejected before it ran.
func (e *CheckErrors) Refused(t *command.Table, args [][]byte, line, client string) {
	if cmd := t.Called(args); cmd != nil {
		if !command.IsReport(cmd, args) {
			e.recordCommandError(cmd, line, client)
		}
		return
	}
	// Do not count unknown subcommands: libraries probe for them, as with CLIENT, and ignore the error.
	if classifyError(line) != causeUnknownCommand {
		return
	}
	if log := e.countAndGetLogger(e.Log, causeUnknownCommand); log != nil {
		name := strings.ToLower(string(args[0]))
		if !resp.IsRedisCommand(name) {
			name = redacted // an unknown name may be a password typed in the wrong place
		}
		logWarning(log, causeUnknownCommand, "via", "resp", "client", client, "command", name)
	}
}

// scriptLocation matches the script hash and line number at the end of an uncaught script error.
var scriptLocation = regexp.MustCompile(`script: ([0-9a-f]{40}), on @user_script:(\d+)\.$`)

func (e *CheckErrors) recordCommandError(cmd *command.Command, line, client string) {
	c := classifyError(line)
	if c == causeInvalid && cmd.Name == "exec" { // if EXEC itself was rejected, the cause follows the EXECABORT prefix
		c = classifyError(strings.TrimPrefix(line, "EXECABORT Transaction discarded because of: "))
	}
	if !isUsedByLimiters(cmd) && (c != causeNoAuth || cmd.Group == "connection") { // auth errors also count for commands such as INFO, because some libraries give up after such an error
		return
	}
	scripted := cmd.Group == "scripts" || cmd.Name == "exec"
	if c == causeInvalid {
		switch word, _, _ := strings.Cut(line, " "); {
		case word == "NOSCRIPT": // expected: the client retries with the script's source
			return
		case !scripted, word == "EXECABORT":
		case strings.Contains(line, ", on @user_script:"), word == "ERR" && cmd.Name != "exec":
			c = causeScript
		case word != "ERR": // a custom error code may be the script's way to deny a request
			return
		}
	}
	if cmd.Name != "grant" { // a failed GRANT does not disable a limit
		e.UnknownPolicies.NoteError(line)
	}
	log := e.countAndGetLogger(e.Log, c)
	if log == nil {
		return
	}
	attrs := []any{"via", "resp", "client", client}
	if !scripted {
		logWarning(log, c, append(attrs, "command", cmd.FullName(), "error", redact(line, c))...)
		return
	}
	if c == causeUnknownCommand {
		attrs = append(attrs, "command", unknownCommandName(line), "called_from", cmd.FullName())
	} else {
		attrs = append(attrs, "command", cmd.FullName())
	}
	if text := loggableErrorText(line, c); text != "" {
		attrs = append(attrs, "error", text)
	}
	if at := scriptLocation.FindStringSubmatch(line); at != nil {
		attrs = append(attrs, "script", at[1], "line", at[2])
	}
	logWarning(log, c, attrs...)
}

// isUsedByLimiters reports whether rate limiters may depend on cmd. Other commands come from operators, who see the
// errors themselves.
func isUsedByLimiters(cmd *command.Command) bool {
	switch cmd.Group {
	case "strings", "hashes", "lists", "sets", "sorted sets", "scripts", "transactions":
		return true
	case "limits", "keys":
		return cmd.Flags&command.Write != 0
	}
	return cmd.Name == "auth" || cmd.Name == "select"
}
