package operate

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// sendRulesCommands sends subcommands of RULES. If the server or its leader is too old for them, legacy is true and the
// replies are empty.
//
// An old leader refuses the whole batch that has an unknown command, with other clients' checks in it. So the
// probe is RULES LIST, which is always a batch of its own.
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
