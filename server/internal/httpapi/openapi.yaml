# Served as /openapi.json. openapi_test.go checks it against the routes and their responses.
# make docs writes the tables of docs/reference/http.md from the summaries and descriptions.
openapi: 3.1.0
info:
  title: stint
  version: "1"
  description: Rate limit checks on the port of `--http-addr`. Later releases may add members, codes and reasons to responses.
servers:
- url: . # also below the prefix of a program that embeds stint
security:
- token: []
- certificate: []
- {}

paths:
  /v1/check:
    post:
      operationId: check
      summary: Check up to 64 limits
      description: If one limit denies, none is charged.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Request"}
            example: {id: req-7, ttl: 10m, checks: [{policy: tokens, key: acme, cost: 50}]}
      responses:
        <<: &guards
          "400": {$ref: "#/components/responses/Invalid"}
          "401": &unauthorized {$ref: "#/components/responses/Unauthorized"}
          "403": {$ref: "#/components/responses/FromPage"}
          "405": &method {$ref: "#/components/responses/WrongMethod"}
        "200":
          description: Allowed, by the limits or by a failure mode.
          headers: &allowedHeaders
            <<: &limitHeaders
              RateLimit: {$ref: "#/components/headers/RateLimit"}
              RateLimit-Policy: {$ref: "#/components/headers/RateLimit-Policy"}
              RateLimit-Limit: &burst {$ref: "#/components/headers/Limit"}
              RateLimit-Remaining: &remaining {$ref: "#/components/headers/Remaining"}
              RateLimit-Reset: &reset {$ref: "#/components/headers/Reset"}
              X-RateLimit-Limit: *burst
              X-RateLimit-Remaining: *remaining
              X-RateLimit-Reset: *reset
              X-RateLimit-Mode: {$ref: "#/components/headers/Mode"}
            X-RateLimit-Delay-Ms: {description: "Under a leaky bucket, how long to hold the request.", schema: {type: integer}}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Allowed"}
        "409": &conflict {$ref: "#/components/responses/Conflict"}
        "429":
          description: Denied.
          headers: &deniedHeaders
            <<: *limitHeaders
            Retry-After: &retry {$ref: "#/components/headers/Retry-After"}
            Retry-After-Ms: {description: With `--http-headers retry-after-ms`., schema: {type: integer}}
          content: &denial
            application/problem+json:
              schema: {$ref: "#/components/schemas/Denied"}
        "501": &old {$ref: "#/components/responses/NotUpgraded"}
        "503":
          description: Not decided, which `code` explains, or denied by a limit that is scaled down.
          headers: *deniedHeaders
          content: *denial

  /v1/settle:
    post:
      operationId: settle
      summary: Set the final costs of a check, and release its leases
      description: Takes the body of the check with the final costs, where 0 cancels. It can be sent again after any error.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Request"}
            example: {id: req-7, checks: [{policy: tokens, key: acme, cost: 32}]}
      responses:
        <<: *guards
        "200":
          description: Every limit has settled the request, except those that do not know it and have no cost to charge.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Settled"}
        "409": {$ref: "#/components/responses/NotSettled"}
        "501": *old
        "503": &unavailable {$ref: "#/components/responses/Unavailable"}

  /v1/usage:
    get:
      operationId: usage
      summary: Read what a key has used of a calendar quota
      parameters:
      - {name: policy, in: query, required: true, schema: &text {type: string, minLength: 1}, example: budget}
      - {name: key, in: query, required: true, schema: *text, example: acme}
      responses:
        <<: *guards
        "200":
          description: The usage. A new key has the current period with nothing used.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Usage"}
        "501": *old
        "503": *unavailable

  /limit/{policy}/{key}:
    parameters:
    - {name: policy, in: path, required: true, schema: *text, example: tokens,
      description: "A policy, a policy with its tier such as `api@pro`, or an inline limit such as `token-bucket:20:100%2Fm`, where `%2F` is a slash."}
    - {name: key, in: path, required: true, schema: *text, example: acme, description: "Who is limited, such as a user or an address."}
    - {name: cost, in: query, schema: &units {type: integer, format: int64, minimum: 0, maximum: 9007199254740991},
      description: The units to charge. The default is 1.}
    - {name: lease, in: query, schema: {type: string, minLength: 1, maxLength: 128},
      description: "The name of the lease, which a concurrency policy requires. The lease lasts for its TTL, or until you settle it."}
    get: &limit
      operationId: limitByGet
      summary: Check one limit
      responses:
        <<: *guards
        "200": &passed {$ref: "#/components/responses/Passed"}
        "429": &denied {$ref: "#/components/responses/TooManyRequests"}
        "503": &undecided {$ref: "#/components/responses/Undecided"}
    post: {<<: *limit, operationId: limit}

  /check:
    get:
      operationId: forwardAuth
      summary: Check a gateway's request by the rules
      description: >-
        `X-Forwarded-Method`, `X-Forwarded-Uri` and `X-Forwarded-Host` describe the original request, and rules may read any other header.
        Any method works. The query of the check is ignored, and of its body only the length can count.
      parameters: &forwarded
      - &for {name: X-Forwarded-For, in: header, schema: {type: string}}
      - &rfc7239 {name: Forwarded, in: header, schema: {type: string}, description: Only with `--forwarded-header forwarded`.}
      - {name: X-Forwarded-Method, in: header, schema: {type: string}}
      - {name: X-Forwarded-Host, in: header, schema: {type: string}}
      - {name: X-Forwarded-Uri, in: header, schema: {type: string}}
      - &length
        name: X-Forwarded-Content-Length
        in: header
        schema: {type: string}
        description: "For rules with `cost: header:Content-Length`: the length of the body, 0 if there is none, or `chunked` if it has no length."
      responses: &byRules
        "200": *passed
        "401": *unauthorized
        "403":
          description: The key of a rule is missing or ambiguous.
          content: &problem
            application/problem+json:
              schema: {$ref: "#/components/schemas/Problem"}
        "404": &noRules {$ref: "#/components/responses/NoRules"}
        "411": {description: "A rule charges by length, and the body has none.", content: *problem}
        "429": *denied
        "503": *undecided

  /check/{path}:
    get:
      operationId: forwardAuthByPath
      summary: Check this request by the rules, without the prefix `/check`
      description: >-
        The method, the query and the host are taken for those of the original request. Any method works.
        The path is not cleaned, so it cannot reach another route.
      parameters:
      - {name: path, in: path, required: true, schema: {type: string}, description: "The original path, which may have slashes."}
      - *for
      - *rfc7239
      - *length
      responses: *byRules

  /check403:
    get:
      operationId: forwardAuth403
      summary: The same as `/check`, but a denial has status 403
      description: This is for nginx, whose `auth_request` does not accept 429. `X-Error-Status` and `X-Error-Body` hold the response for the caller.
      parameters: *forwarded
      responses:
        "200": *passed
        "401": *unauthorized
        "403":
          description: Denied, or the key of a rule is missing or ambiguous, or the body lacks a length that a rule needs.
          headers:
            <<: *deniedHeaders
            X-Error-Status: {description: The status for the caller., required: true, schema: {type: integer}}
            X-Error-Body: {description: The body for the caller., schema: {type: string}}
          content: *problem
        "404": *noRules
        "503": *undecided

  /json:
    post:
      operationId: shouldRateLimitJSON
      summary: Envoy's rate limit service, as JSON
      description: The body may have 64 KiB. The status is 200 or 429, and 400 after any error, as with envoyproxy/ratelimit.
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/EnvoyRequest"}
            example: {domain: shop, descriptors: [{entries: [{key: user, value: alice}]}]}
      responses:
        "200":
          description: Allowed.
          content: &verdict
            application/json:
              schema: {$ref: "#/components/schemas/EnvoyResponse"}
        "400":
          description: Any error, also an outage in failure mode `error`.
          content: &plain {text/plain: {schema: {type: string}}}
        "401": *unauthorized
        "403": {$ref: "#/components/responses/FromPage"}
        "404": *noRules
        "429": {description: Denied., content: *verdict}

  /envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit:
    post:
      operationId: shouldRateLimit
      summary: Envoy's rate limit service, for gRPC clients
      requestBody: {required: true, content: &grpc {application/grpc: {}}}
      responses:
        "200": {description: "A gRPC response, with its status in the trailers.", content: *grpc}
        "401": *unauthorized
        "404": *noRules
        "415": {description: The request is not gRPC., content: *plain}

  /healthcheck:
    get:
      operationId: healthcheck
      summary: Tell a load balancer whether to use this node
      description: The status is 200 or 500. This route never needs the token.
      security: []
      responses:
        "200": {description: It should get requests., content: *plain}
        "500": {description: It should get none.}

  /openapi.json:
    get:
      operationId: openapi
      summary: Describe all routes in OpenAPI 3.1
      responses:
        "200": {description: The document., content: {application/json: {schema: {type: object}}}}
        "401": *unauthorized
        "405": *method

  /:
    get:
      operationId: index
      summary: List the routes
      responses:
        "200": {description: The list., content: *plain}
        "401": *unauthorized

components:
  securitySchemes:
    token: {type: apiKey, in: header, name: X-Stint-Token, description: Required with `--http-token-file`.}
    certificate: {type: mutualTLS, description: Required on a TLS address with `--tls-ca`.}

  headers:
    RateLimit:
      description: >-
        For each limit, the units left (`r`) and the seconds until there are more (`t`). Under a sliding window or log, a node that lacks
        the state of the decision, such as a follower, gives an allowed request the time until the whole limit is back.
      schema: {type: string}
    RateLimit-Policy: {description: "For each limit, the rate: `q` units in `w` seconds.", schema: {type: string}}
    Limit: {description: "The burst of the scarcest limit, if `--http-headers` says so.", schema: {type: integer}}
    Remaining: {description: "The units left of the scarcest limit, if `--http-headers` says so.", schema: {type: integer}}
    Reset: {description: "When the scarcest limit has more, in seconds or as a Unix time, as `--http-headers` says.", schema: {type: integer}}
    Mode: {description: The failure mode that has decided., schema: {type: string, enum: [open, closed, local]}}
    Retry-After: {description: "Seconds to wait. If it is missing, waiting does not help.", schema: {type: integer, minimum: 1}}

  responses:
    Passed: {description: "Allowed. Under a leaky bucket, hold the request for `X-RateLimit-Delay-Ms` milliseconds.", headers: *allowedHeaders}
    TooManyRequests: {description: "Denied. Try again after `Retry-After` seconds. If that header is missing, waiting does not help.", headers: *deniedHeaders, content: *problem}
    Undecided:
      description: stint cannot decide and the failure mode is `error` or `closed`, or a limit that is scaled down has denied the request.
      headers:
        <<: *deniedHeaders
        X-RateLimit-Uncharged:
          description: Only on a gateway's check. The node has no leader and has charged nothing, so the check may be sent to another node.
          schema: {type: integer, enum: [1]}
      content: *problem
    Invalid: {description: "The request is invalid, or its body is over 64 KiB.", content: *problem}
    Unauthorized:
      description: The token is missing or wrong.
      headers: {WWW-Authenticate: {required: true, schema: {type: string}}}
      content: *problem
    FromPage: {description: The request may come from a web page., content: *problem}
    NoRules: {description: The server has no rules for this route., content: *problem}
    WrongMethod:
      description: The route does not have this method.
      headers: {Allow: {required: true, schema: {type: string}}}
      content: *problem
    Conflict: {description: The ID was used otherwise. `code` is `cost_mismatch` or `already_settled`., content: *problem}
    NotSettled:
      description: A final cost is not charged. `code` is `unknown_id` or `already_settled`.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/NotSettled"}
    NotUpgraded: {description: A node is too old for this request. `code` is `not_upgraded`., content: *problem}
    Unavailable:
      description: Send the same request again. `code` is `unavailable` or `outcome_unknown`.
      headers: {Retry-After: *retry}
      content: *problem

  schemas:
    Request:
      type: object
      required: [checks]
      additionalProperties: false
      properties:
        id:
          type: [string, "null"]
          minLength: 1
          maxLength: 128
          description: >-
            The request ID, 1 to 128 bytes of valid UTF-8. It lets you settle the request, or send it again.
            A repeat is charged nothing, so never take the ID from your own callers.
        ttl:
          type: [string, "null"]
          examples: [10m]
          description: How long the ID is remembered, up to `24h`. The default is `10m` under a billed policy, and otherwise `30s`.
        mode:
          type: [string, "null"]
          enum: [consume, peek, force, at_most, null]
          description: >-
            `consume` (the default) charges an allowed request. `peek` charges nothing. `force` charges even beyond the limit.
            `at_most` grants as much of the cost as remains, and takes a single check. Leaky buckets and concurrency policies support neither `force` nor `at_most`.

            `peek` and `force` decide each limit separately, so in an outage `force` may charge only some of the limits. Give the request an `id`, and resend it
            until the response has no `code`.

            A 400 or 409 normally charges nothing.
        max_wait:
          type: [string, "null"]
          examples: [500ms, "0"]
          description: Denies a request that a leaky bucket would delay for longer than this, such as `500ms` or `0`. If positive, a denial by a concurrency limit does not count towards a ban.
        checks:
          type: array
          minItems: 1
          maxItems: 64
          items: {$ref: "#/components/schemas/Check"}
          description: >-
            From 1 to 64 limits. A repeated `checks` member is rejected, unless a request to `/v1/check` has no other members. All lists are then checked.
    Check:
      type: object
      required: [policy, key]
      additionalProperties: false
      properties:
        policy: {<<: *text, description: "A policy, a policy with its tier like `api@pro`, or an inline limit like `token-bucket:20:100/m`."}
        key:
          <<: *text
          description: >-
            Who is limited, in valid UTF-8. Invalid text is rejected, unless a request to `/v1/check` has only `checks`. It is then read as U+FFFD.
        cost:
          <<: *units
          type: [integer, "null"]
          description: >-
            A whole number of units, such as `3200`, `3200.0` or `3.2e3`. In a check the default is 1. Settling requires it, except for a lease.
            `null` counts as omitted, but the mode `force` rejects it, because JavaScript writes it for `NaN`.
        lease: {type: [string, "null"], maxLength: 128, description: "The name of the lease under a concurrency policy, in valid UTF-8. The default is the `id`."}

    Allowed:
      type: object
      required: [allowed, limits]
      properties:
        allowed: {type: boolean, const: true, description: Whether the request may go ahead.}
        delay_ms: {<<: &int {type: integer, format: int64}, description: "Under a leaky bucket, how long to hold the request."}
        code: &code {$ref: "#/components/schemas/Code", description: "An error code, where the status does not say enough."}
        limits: &limits
          type: array
          description: The result of each check, in their order. The list may be empty if nothing was decided.
          items: {$ref: "#/components/schemas/Limit"}
    Limit:
      type: object
      required: [policy, limit, remaining, reset_ms, granted, reason]
      properties:
        policy: {type: string, description: "The policy without its tier, or the algorithm of an inline limit."}
        limit: {<<: *int, description: The burst or the quota.}
        remaining: {<<: *int, description: "The units that are left. It is negative for a key in debt, or beyond a soft tier."}
        reset_ms: {<<: *int, description: "The time until the whole limit is back, or -1 for never. For a granted lease, its TTL."}
        granted: {<<: *units, description: "The units that the request may use, which is 0 for a denial or a peek."}
        reason:
          type: string
          description: >-
            `ok`, `repeat`, `exempt` or `shadow` if this limit allows; `quota`, `reduced`, `banned` or `blocked` if it denies;
            `open`, `closed`, `local` or `error` if that failure mode has decided.
    Code:
      type: string
      description: |
        - `cost_mismatch` (409): The ID belongs to a request with another cost. Repeat that request unchanged, or use a new ID.
        - `already_settled` (409): The cost of this ID is final, so use a new ID. `/v1/settle` has still settled the other checks.
        - `unknown_id` (409): A limit does not know the ID, so its final cost is not charged. `/v1/settle` has still settled the other checks.
        - `not_upgraded` (501): A node of the cluster, or the upstream of a sidecar, is too old for the request. Finish the upgrade.
        - `unavailable` (503): A limit was not decided, because of an outage or full memory. Try again after `Retry-After`.
        - `outcome_unknown` (503): The request may have been applied. If it has an ID, send it again, or settle it at 0 to give up.
    Problem:
      type: object
      description: A problem document of RFC 9457.
      required: [title, status, detail]
      properties: &problemMembers
        type: {type: string, format: uri}
        title: {type: string}
        status: {type: integer}
        detail: {type: string, description: For people. Programs read the status and `code`.}
        code: *code
        violated-policies: {type: array, items: {type: string}}
    Denied:
      type: object
      description: A problem document with the state of each limit.
      required: [type, title, status, detail, allowed, limits]
      properties:
        <<: *problemMembers
        allowed: {type: boolean, const: false}
        limits: *limits

    Settled:
      type: object
      required: [settled, limits]
      properties:
        settled: &allSettled {type: boolean, description: Whether every limit has settled the request.}
        limits: &settledLimits {type: array, description: "The result of each check, in their order.", items: {$ref: "#/components/schemas/SettledLimit"}}
    NotSettled:
      type: object
      description: A problem document. With the code `unknown_id`, it has the result of each check.
      required: [title, status, detail, code]
      properties:
        <<: *problemMembers
        settled: *allSettled
        limits: *settledLimits
    SettledLimit:
      type: object
      required: [policy, settled]
      properties:
        policy: {type: string, description: The policy of the check without its tier.}
        settled: {type: boolean, description: "If false, the ID is unknown under this policy and key, or has expired, and this limit is unchanged."}

    Usage:
      type: object
      required: [policy, key, periods]
      properties:
        policy: {type: string, description: The policy of the query.}
        key: {type: string, description: The key of the query.}
        periods:
          type: array
          minItems: 1
          description: The current period, then the past ones that `HISTORY` keeps, the newest first.
          items: {$ref: "#/components/schemas/Period"}
    Period:
      type: object
      required: [period, start_ms, end_ms, used, limit, remaining, exempt]
      properties:
        period: {type: string, description: "The start of the period, in the time zone of the policy. It is `lifetime` for a lifetime quota."}
        start_ms: {<<: *int, description: Its start as a Unix time.}
        end_ms: {<<: *int, description: Its end as a Unix time. It is -1 for a lifetime quota.}
        used: {<<: *int, description: The units that were charged.}
        limit: {<<: *int, description: The quota.}
        remaining: {<<: *int, description: The units that are left.}
        exempt: {<<: *int, description: The part of `used` that passed under an `OPEN` override.}
        granted: {<<: *int, description: "The grants of the period, with the kept units."}
        overage: {<<: *int, description: "The part of `used` that exceeded the allowance when it was charged. Grants pay for it."}
        settled: {<<: *int, description: "The part of `used` whose final cost came by a settlement. It is missing without `HISTORY`, and for periods that a release before 0.6 recorded."}
        kept: {<<: *int, description: "What is left of the units that were granted with `KEEP`. It is 0 in past periods."}

    EnvoyRequest:
      type: object
      description: envoy.service.ratelimit.v3.RateLimitRequest in the JSON form of protobuf.
      additionalProperties: true
      properties:
        domain: {type: string}
        descriptors: {type: array, items: {type: object}}
    EnvoyResponse:
      type: object
      description: envoy.service.ratelimit.v3.RateLimitResponse in the JSON form of protobuf.
      required: [overallCode]
      additionalProperties: true
      properties:
        overallCode: {type: string, enum: [OK, OVER_LIMIT]}
        statuses: {type: array, items: {type: object}}
