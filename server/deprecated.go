package server

import (
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/introspect"
	"github.com/stint-dev/stint/server/transport"
)

// CertificateError is the former name of [transport.CertificateError].
//
// Deprecated: Use transport.CertificateError.
type CertificateError = transport.CertificateError

// CertificateFiles is the former name of [transport.CertificateFiles].
//
// Deprecated: Use transport.CertificateFiles.
type CertificateFiles = transport.CertificateFiles

// CertificateInfo is the former name of [transport.CertificateInfo].
//
// Deprecated: Use transport.CertificateInfo.
type CertificateInfo = transport.CertificateInfo

// Certificates is the former name of [transport.Certificates].
//
// Deprecated: Use transport.Certificates.
type Certificates = transport.Certificates

// PersistInfo is the former name of [store.SaveStatus].
//
// Deprecated: Use store.SaveStatus. Some fields have changed: see the end of cluster/deprecated.go.
type PersistInfo = store.SaveStatus

// Persister is the former name of [introspect.Persister].
//
// Deprecated: Use introspect.Persister.
type Persister = introspect.Persister

// LoadCertificates reads the files for TLS.
//
// Deprecated: Use [transport.LoadCertificates].
func LoadCertificates(files CertificateFiles) (*Certificates, error) {
	return transport.LoadCertificates(files)
}

// These names of 0.1 in server and its subpackages have no alias. A program must change them as follows:
//
//   - Config.Store, Tester, Cluster; command.Cluster → Config.Cluster, such as a *cluster.Group, and Config.Backup
//   - Config.PolicyFile, FilePolicy → Config.Policies, from rules.Open
//   - Persister.LastSave → the server reads Info().LastSave
//   - admin.New, Config, Server.Start, Server.Addr() → admin.Serve(ctx, addr, srv.Info(), log) and the field Addr
//   - admin.Source, Stats, StatsOf, ClusterStats, CommandStats, CallsWithin, ErrorCount → Keyspace, Usage, Errors and
//     Cluster of introspect.Server
//   - command.Server (the result of Server.Info), Counters, Param, Password, Ticks → the same names in introspect
//   - command.Config, Info, NewConn → Config, Info, NewConn of introspect.Server
//   - command.Find, At → Find and All of the table from introspect.NewTable
//   - command.Fallback, Answering, FailAnswers → ask.Asker, ask.ModeCount
//   - command.FailModes → policy.FailModes and FailMode.String
//   - command.Traffic, TLSInfo → transport.Stats, transport.CertificateInfo
//   - command.Profile, Conn.Profile → the fields of Conn
//   - Conn.Begin, Conn.LastCmd, ConnCtx.Server → introspect.Client.Begin, ConnCtx.Cmd; a handler closes over its server
//   - command.ErrArity(name) → takes the *Command
//   - command.Transaction(), ErrMulti, ErrAfterMulti, ErrExec → none: MULTI works
//   - command.Markdown → docs/reference/commands.md, or COMMAND DOCS
//   - session.New(server, store, info) → session.New(server, info); the store is in server.Asker
//   - transport.New → returns no error
//   - transport.Options.MaxOutput → session.Info.MaxOutput
//   - transport.Options.MaxInput, MaxReplies, StallTimeout, WriteTimeout → fixed at their former defaults
//   - transport.Stats.Denied, Batches → Rejected includes the first; the second is not counted
//   - your own transport.Session → add Messages, returning out, false
