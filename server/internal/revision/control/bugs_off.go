//go:build !stintbugs

package control

import "context"

// seedRestart is where a program built with the tag stintbugs can make a restart count as an edit.
func (c *Controller) seedRestart(context.Context) {}
