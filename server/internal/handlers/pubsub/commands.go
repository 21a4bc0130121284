package pubsub

import (
	"maps"
	"slices"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/command"
)

// Commands returns the pub/sub commands.
func (h *Hub) Commands() []command.Command {
	change := func(name, syntax, summary string, add, patterns bool, scope command.Scope) command.Command {
		arity := -1
		if add {
			arity = -2
		}
		return command.Command{
			Name: name, Group: "messages", Since: "0.2.0", Arity: arity, Syntax: syntax, Summary: summary,
			Traits: command.Traits{Scope: scope},
			Conn: func(c *command.ConnCtx) {
				h.subscriberFor(c.Conn).changeSubscriptions(&c.W, name, c.Args[1:], add, patterns)
			},
		}
	}
	return []command.Command{
		change("subscribe", "channel [channel ...]", "Subscribes to channels: the connection gets their messages", true, false, command.AllChannels),
		change("unsubscribe", "[channel [channel ...]]", "Ends subscriptions to channels, to all if none is named", false, false, command.NoKeys),
		change("psubscribe", "pattern [pattern ...]", "Subscribes to all channels whose names match a pattern", true, true, command.ChannelPatterns),
		change("punsubscribe", "[pattern [pattern ...]]", "Ends subscriptions to patterns, to all if none is named", false, true, command.NoKeys),
		{
			Name: "publish", Group: "messages", Since: "0.2.0", Arity: 3, Flags: command.Fast, Syntax: "channel message",
			Summary: "Sends a message to all subscribers, and replies how many of them are connected to this server",
			Traits:  command.Traits{Scope: command.OneChannel},
			Conn:    func(c *command.ConnCtx) { c.W.Int(int64(h.Publish(c.Args[1], c.Args[2]))) },
		},
		{
			Name: "pubsub", Group: "messages", Since: "0.2.0", Arity: -2, Summary: "Shows subscriptions",
			Traits: command.Traits{Categories: "-@pubsub", FamilyCategories: command.SlowInRedis, HelpCategories: "-@pubsub"},
			Sub: []command.Command{
				{Name: "channels", Arity: -2, Syntax: "[pattern]", Summary: "Lists the channels with subscribers", Conn: h.runPubSubChannels},
				{Name: "numsub", Arity: -2, Syntax: "[channel [channel ...]]", Summary: "Counts the subscribers of channels", Conn: h.runPubSubNumSub},
				{Name: "numpat", Arity: 2, Summary: "Counts the patterns with subscribers", Conn: func(c *command.ConnCtx) {
					h.mu.RLock()
					defer h.mu.RUnlock()
					c.W.Int(int64(len(h.patterns)))
				}},
			},
		},
	}
}

func (h *Hub) runPubSubChannels(c *command.ConnCtx) {
	h.mu.RLock()
	names := slices.Sorted(maps.Keys(h.channels))
	h.mu.RUnlock()
	if len(c.Args) > 2 {
		names = slices.DeleteFunc(names, func(name string) bool { return !input.MatchGlob(c.Args[2], []byte(name)) })
	}
	c.W.Array(len(names))
	for _, name := range names {
		c.W.BulkString(name)
	}
}

func (h *Hub) runPubSubNumSub(c *command.ConnCtx) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	c.W.Array(2 * (len(c.Args) - 2))
	for _, name := range c.Args[2:] {
		c.W.Bulk(name)
		c.W.Int(int64(len(h.channels[string(name)])))
	}
}
