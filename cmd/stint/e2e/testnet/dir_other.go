//go:build !linux

package testnet

func memoryDir() string { return "" }
