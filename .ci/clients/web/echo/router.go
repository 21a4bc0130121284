//go:build recipe

// The Echo app, together with ../nethttp/main.go. .ci/lib/packages/go_frameworks.py builds it.
package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"github.com/labstack/echo/v5"
	"github.com/labstack/echo/v5/middleware"
)

// DOCUMENTED

func (a *app) newRouter() http.Handler {
	e := echo.New()
	e.Logger = slog.Default()
	e.HTTPErrorHandler = writeError
	isStream := func(c *echo.Context) bool { return c.Path() == "/stream" } // Recover would make a broken stream look complete
	e.Use(middleware.RecoverWithConfig(middleware.RecoverConfig{Skipper: isStream}), authenticate)
	for _, l := range a.Layers {
		e.Use(limit(a.newMiddleware(l)))
	}
	e.GET("/", a.handle)
	e.Any("/any", a.handle)
	e.GET("/stream", echo.WrapHandler(http.HandlerFunc(a.stream)))
	return e
}

// writeError does not ask whether the response is committed, so Echo logs it if an error is handled twice.
func writeError(c *echo.Context, err error) {
	httpErr, ok := errors.AsType[*echo.HTTPError](err)
	if !ok {
		httpErr = echo.NewHTTPError(http.StatusInternalServerError, "internal error")
	}
	_ = c.String(httpErr.Code, httpErr.Message)
}

func authenticate(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c *echo.Context) error {
		c.Set("user", c.Request().Header.Get("X-Api-Key"))
		return next(c)
	}
}

func (a *app) handle(c *echo.Context) error {
	status, body := a.readResponse()
	if status >= http.StatusBadRequest {
		return echo.NewHTTPError(status, body)
	}
	return c.String(status, body)
}
