package tools

import (
	"bufio"
	"errors"
	"fmt"
	"strings"

	"github.com/stint-dev/stint/server/operate"
)

// promptAndReconnect asks a question, and returns declined unless the answer is yes. Then it connects again, because the server may
// have closed the idle connection meanwhile.
func (o *operation) promptAndReconnect(remote *Remote, question string, declined error) error {
	fmt.Fprint(o.stderr, question, " [y/N] ")
	line, _ := bufio.NewReader(o.process.Stdin).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return declined
	}
	q, err := remote.connect()
	if err == nil {
		_ = o.nc.Close()
		*o.respClient = *q
	}
	return err
}

// confirmReset asks for confirmation before unblock resets a calendar quota. The operator may have meant only to
// lift a block, which a colleague has just lifted.
func (c *unblockCommand) confirmReset(o *operation, k *operate.Key) error {
	question := k.Key + " is not blocked or banned now, but it has reached the limit of its last check. Reset its calendar quota?"
	return o.promptAndReconnect(&c.Remote, question, errors.New("any ban is lifted, but the usage stays: to reset it, type yes, or give --reset"))
}
