// Package borrow decides hot keys in the caller's process, from tokens that a stint server lends with BORROW. The
// tokens count against the limit before they are used, so all borrowers together never exceed it.
//
// Applications should not import it unless they have their own transport to the server: set client.Options.Borrow
// instead.
//
// # The BORROW command
//
// The rest of this text is for authors of clients that borrow.
//
//	BORROW policy key id want [USED n] [BACK n] [ALLOWED n] [REFUSED n] [BANNED n] [TTL period]
//	    [FROM address] [COUNTER name] [UNLESSBLOCKED *]
//
// The command reports what the borrower has done, and tops up its loan to at most want tokens. A loan is the total
// granted, less USED and BACK. The arguments are:
//
//   - id: 1 to 128 bytes, new for each borrower and each start.
//   - USED, BACK: the tokens spent and returned since the ID began.
//   - ALLOWED: the requests allowed since then, for STATS and TOP. The default is USED.
//   - REFUSED: the requests denied for lack of tokens since then.
//   - BANNED: the requests denied for a ban or a block since then.
//   - TTL: how long the loan lasts at least. It is three horizons by default, and at most 1h.
//   - FROM: the caller's address as in LIMIT, or * for all addresses.
//   - UNLESSBLOCKED: *, if the tokens are for checks with that option. The reply then has address_blocks.
//   - COUNTER: with an inline limit, the key of a rule to borrow from.
//
// Totals that are lower than before are ignored, so retries are safe. After an ID's first report, REFUSED counts
// towards a BAN. Report denials during a ban as BANNED, or they start the next ban.
//
// A key has up to 4,096 IDs. An ID that gets no token and reports nothing is not stored. With FROM *, the horizon is 0
// while the policy has a network override.
//
// The reply is an array of these fields:
//
//   - total: the tokens ever granted to the ID.
//   - limit: the capacity.
//   - free: the tokens that are neither used nor lent. If the number is negative, return that many.
//   - wait_ms: the time until one token is free, if more were wanted and none was granted.
//   - reset_ms: the time until the bucket is full again, at the latest.
//   - reason: a reason of LIMIT, or lost if the totals exceed what the ID was granted, usually because its loan has
//     expired.
//   - horizon_ms: when to report again. At 0, return the loan and use LIMIT.
//   - address_blocks, only with UNLESSBLOCKED: 1 while the policy has a blocked address or network. Then spend tokens
//     only for an address that a check has found not blocked within the last second.
//
// No failure mode applies to BORROW. To stay within the limit, a client must do three things:
//
//  1. Count the TTL from before it sent the command, less 1 % for clock drift, and check it at each use.
//  2. Drop its tokens and take a new ID after lost, or if total is lower than it was when the command was sent.
//  3. Stop spending after banned, blocked, a horizon of 0 or an unknown policy.
package borrow
