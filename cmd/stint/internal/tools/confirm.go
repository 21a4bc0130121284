package tools

import (
	"bufio"
	"fmt"
	"strings"
)

// promptAndReconnect asks a yes-or-no question. After a yes it reconnects, because the server may have closed the
// idle connection. After any other answer it returns the error given as declined.
func (o *operation) promptAndReconnect(remote *Remote, question string, declined error) error {
	fmt.Fprint(o.stderr, question, " [y/N] ")
	line, _ := bufio.NewReader(o.process.Stdin).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return declined
	}
	q, err := remote.connect()
	if err == nil {
		_ = o.Conn.Close()
		*o.respClient = *q
	}
	return err
}
