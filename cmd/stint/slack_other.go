//go:build !linux

package main

// setTimerSlack does nothing. Only Linux has a timer slack.
func setTimerSlack(func() bool) {}

func lowerTimerSlack(int) {}
