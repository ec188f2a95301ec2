package redact

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"testing"
)

func TestText(t *testing.T) {
	for text, want := range map[string]string{
		`Post "https://u:secret@host:8/secret?k=secret#secret": EOF`:   `Post "https://host:8": EOF`,
		`Get "http://host?q=a b\"c&k=secret": EOF`:                     `Get "http://host": EOF`,
		`"Get \"http://host/?q=a b&k=secret\": EOF" from a proxy`:      `"Get \"http://host\": EOF" from a proxy`,
		`call http://[::1]:80/secret: refused (see HTTPS://b/secret).`: `call http://[::1]:80: refused (see HTTPS://b).`,
		`{"url":"https:\/\/host\/secret","code":5}`:                    `{"url":"https:\/\/","code":5}`,
		`next=https%3A%2F%2Fhost%2Fsecret failed`:                      `next=https%3A%2F%2F failed`,
		"cannot parse `postgres://u:sec@ret@db/x?password=secret`: no": "cannot parse ...: no",
		`postgres://u:sec/ret@db/x failed`:                             `postgres:// failed`,
		`postgres:///x?password=secret`:                                `postgres://`,
		`nats://secret@a:4222,nats://secret@b:4222`:                    `nats://`,
		`amqp://secret/b@mq failed`:                                    `amqp:// failed`,
		`postgres://app:1234/secret@db/x`:                              `postgres://`,
		`postgres://app:pa secret@db/x failed`:                         `postgres:// failed`,
		`{'url':'file:///a','hook':'https://h/secret'}`:                `{'url':'file://'}`,
		`Get "/loop/secret?k=secret": stopped after 10 redirects`:      `Get "...": stopped after 10 redirects`,
		`parse "12:30/x": invalid syntax`:                              `parse "12:30/x": invalid syntax`,
		`cut short: "https://user:secr`:                                `cut short: "https://`,
		`Post "host/secret": unsupported protocol scheme ""`:           `Post "...": unsupported protocol scheme ""`,
		`open file:///etc/token, or 50% of a/b at http://host:80.`:     `open file:///etc/token, or 50% of a/b at http://host:80.`,
	} {
		if got := Text(text); got != want || Text(got) != got {
			t.Errorf("%s\nbecomes %s\nand then %s\nwant %s", text, got, Text(got), want)
		}
	}
}

func TestErrorKeepsItsChain(t *testing.T) {
	err := Error(fmt.Errorf("notify: %w", &url.Error{Op: "Post", URL: "http://host/secret", Err: context.Canceled}))
	_, isURLError := errors.AsType[*url.Error](err)
	if !isURLError || !errors.Is(err, context.Canceled) || fmt.Sprintf("%+v", err) != `notify: Post "http://host": context canceled` {
		t.Errorf("the error is %#v", err)
	}
	for _, harmless := range []error{nil, context.Canceled, (*url.Error)(nil)} {
		if Error(harmless) != harmless {
			t.Errorf("%v was wrapped", harmless)
		}
	}
}
