// Package tools implements the operator subcommands, for a running server and for its files.
package tools

import (
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

// Commands returns this package's subcommands, except for Recover.
func Commands(program *cli.Program) []*cli.Command {
	var (
		why      whyCommand
		top      topCommand
		unblock  unblockCommand
		block    blockCommand
		override overrideCommand
		grant    grantCommand
		erase    eraseCommand
		usage    usageCommand
		gaps     gapsCommand
		apply    = applyCommand{program: program}
		config   = configCommand{program: program}
		call     callCommand
		status   statusCommand
		shards   shardsCommand
		resize   resizeCommand
		backup   backupCommand
		restore  restoreCommand
		imports  importCommand
		inspect  inspectCommand
	)
	tool := func(run func(*cli.Process) error) func(*cli.Process) (int, error) {
		return func(p *cli.Process) (int, error) {
			if err := run(p); err != nil {
				return cli.ExitFailure, err
			}
			return cli.ExitOK, nil
		}
	}
	status.command = cli.New("status", "Check a running server; the exit code is for scripts.", &status, status.run)
	call.command = cli.New("call", "Send a command and show the reply.", &call, call.run)
	backup.command = cli.New("backup", "Copy the state of a server to FILE and verify the copy.", &backup, tool(backup.run))
	restore.command = cli.New("restore", "Start a new server or cluster from a backup FILE.", &restore, tool(restore.run))
	return []*cli.Command{
		status.command,
		newOperatorCommand("why", "Say whether a key is denied, why and until when.", &why, &why.Operator, whyUnknown, why.run),
		newOperatorCommand("top", "Show the keys that are denied most, and the hot keys.", &top, &top.Operator, cli.ExitFailure, top.run),
		newOperatorCommand("unblock", "End the block or ban of a key, or reset its usage.", &unblock, &unblock.Operator, cli.ExitFailure, unblock.run),
		newOperatorCommand("block", "Deny every request of a key.", &block, &block.Operator, cli.ExitFailure, block.run),
		newOperatorCommand("override", "Give one key another limit, or list such overrides.", &override, &override.Operator, cli.ExitFailure, override.run),
		newOperatorCommand("erase", "Remove a key with its history, grants and overrides for good.", &erase, &erase.Operator, cli.ExitFailure, erase.run),
		newOperatorCommand("grant", "Add units to the calendar quota of one key, once.", &grant, &grant.Operator, cli.ExitFailure, grant.run),
		newOperatorCommand("usage", "Export what each key has used of a calendar quota.", &usage, &usage.Operator, cli.ExitFailure, usage.run),
		newOperatorCommand("gaps", "List and accept gaps in the recorded usage.", &gaps, &gaps.Operator, cli.ExitFailure, gaps.run),
		newOperatorCommand("apply", "Put policies and rules in force on all nodes, as one revision.", &apply, &apply.Operator, cli.ExitFailure, apply.run),
		newOperatorCommand("config", "Show, compare and roll back revisions of policies and rules.", &config, &config.Operator, cli.ExitFailure, config.run),
		newOperatorCommand("shards", "List, add, rebalance and remove shards.", &shards, &shards.Operator, cli.ExitFailure, shards.run),
		cli.New("resize", "Demote nodes that are about to leave a cluster.", &resize, resize.run),
		call.command,
		backup.command,
		restore.command,
		newOperatorCommand("import", "Copy the keys of limiters from a live Redis or Valkey.", &imports, &imports.Operator, cli.ExitFailure, imports.run),
		cli.New("inspect", "Show what is in a state file or a backup.", &inspect, tool(func(p *cli.Process) error { return inspect.run(p.Stdout) })),
	}
}
