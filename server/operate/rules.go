package operate

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// sendRulesCommands sends RULES subcommands. If the server or its leader is too old for them, legacy is true and
// the replies are empty.
//
// An old leader rejects a whole batch that contains an unknown command, including other clients' checks. Support is
// therefore probed with RULES LIST, which always runs in a batch of its own.
func sendRulesCommands(ctx context.Context, s Server, commands ...[]string) (replies []resp.Reply, legacy bool, err error) {
	probe, err := sendCommands(ctx, s, []string{"RULES", "LIST"})
	var replyErr Error
	switch {
	case err == nil && probe[0].Kind == '-', errors.As(err, &replyErr) && store.ParseReply(string(replyErr)).Cause == store.CauseUnknownCommand:
		return make([]resp.Reply, len(commands)), true, nil
	case err != nil:
		return nil, false, err
	}
	replies, err = sendCommands(ctx, s, commands...)
	return replies, false, err
}
