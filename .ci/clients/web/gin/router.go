//go:build recipe

// The Gin app, together with ../nethttp/main.go. .ci/lib/packages/go_frameworks.py builds it.
package main

import (
	"context"
	"errors"
	"net/http"

	"github.com/gin-gonic/gin"
)

// DOCUMENTED

var errWrongPassword = errors.New("wrong password")

func (a *app) newRouter() http.Handler {
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.Use(gin.CustomRecovery(writePanic), writeError, authenticate)
	for _, l := range a.Layers {
		router.Use(limit(a.newMiddleware(l)))
	}
	router.GET("/", a.handle)
	router.Any("/any", a.handle)
	router.GET("/stream", gin.WrapF(a.stream))
	return router
}

func writePanic(c *gin.Context, _ any) {
	if c.Writer.Written() { // or a broken stream would look complete
		panic(http.ErrAbortHandler)
	}
	c.AbortWithStatus(http.StatusInternalServerError)
}

// writeError is the error middleware of Gin's manual. It responds after the limiter has returned.
func writeError(c *gin.Context) {
	c.Next()
	if last := c.Errors.Last(); last != nil && errors.Is(last, errWrongPassword) {
		c.String(http.StatusUnauthorized, last.Error())
	}
}

func authenticate(c *gin.Context) { c.Set("user", c.GetHeader("X-Api-Key")) }

// handle ends a request in each of the ways that Gin offers.
func (a *app) handle(c *gin.Context) {
	status, body := a.readResponse()
	switch {
	case body == "wrong":
		_ = c.Error(errWrongPassword)
	case status == http.StatusForbidden:
		c.Status(status)
		c.Abort()
	case status == http.StatusGone:
		c.Status(status)
	case status == http.StatusInternalServerError:
		_ = c.AbortWithError(status, errors.New(body))
	default:
		c.String(status, body)
	}
}
