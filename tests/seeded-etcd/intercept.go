package main

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// A call is one unary request of type Q, with a response of type R.
type call[Q, R proto.Message] struct {
	*seed
	ctx     context.Context
	req     Q
	handler grpc.UnaryHandler
}

// send passes a request to etcd. It can be called any number of times.
func (c call[Q, R]) send(req Q) (R, error) {
	out, err := c.handler(c.ctx, req)
	resp, _ := out.(R)
	return resp, err
}

// around replaces the handler of every unary request of type Q.
func around[Q, R proto.Message](handle func(call[Q, R]) (R, error)) effect {
	return effect{unary: func(s *seed, ctx context.Context, in any, next grpc.UnaryHandler) (any, error) {
		if req, ok := in.(Q); ok {
			return handle(call[Q, R]{s, ctx, req, next})
		}
		return next(ctx, in)
	}}
}

// edited returns an edited copy and whether it differs. The original stays
// intact, because etcd shares parts of messages and the bug may not be due.
func edited[M proto.Message](original M, edit func(M)) (M, bool) {
	changed := proto.CloneOf(original)
	edit(changed)
	return changed, !proto.Equal(original, changed)
}

// request falsifies a request before etcd receives it.
func request[Q proto.Message](edit func(Q)) effect {
	return around(func(c call[Q, proto.Message]) (proto.Message, error) {
		req, differs := edited(c.req, edit)
		if !differs || !c.due() {
			return c.send(c.req)
		}
		resp, err := c.send(req)
		if err == nil {
			c.acted()
		}
		return resp, err
	})
}

// response falsifies a successful response.
func response[Q, R proto.Message](edit func(Q, R)) effect {
	return around(func(c call[Q, R]) (R, error) {
		resp, err := c.send(c.req)
		if err != nil {
			return resp, err
		}
		if changed, differs := edited(resp, func(r R) { edit(c.req, r) }); differs && c.act() {
			return changed, nil
		}
		return resp, nil
	})
}

// reject returns an error for a matching request and does not apply it.
func reject[Q proto.Message](err error, matches func(Q) bool) effect {
	return around(func(c call[Q, proto.Message]) (proto.Message, error) {
		if matches(c.req) && c.act() {
			return nil, err
		}
		return c.send(c.req)
	})
}

// swallow replaces one error with the result of fallback, if that succeeds.
func swallow[Q, R proto.Message](target error, fallback func(call[Q, R]) (R, error)) effect {
	return around(func(c call[Q, R]) (R, error) {
		resp, err := c.send(c.req)
		if errors.Is(err, target) && c.due() {
			if other, err := fallback(c); err == nil {
				c.acted()
				return other, nil
			}
		}
		return resp, err
	})
}

// retry swallows one error by sending an edited request.
func retry[Q proto.Message](target error, edit func(Q)) effect {
	return swallow(target, func(c call[Q, proto.Message]) (proto.Message, error) {
		req, _ := edited(c.req, edit)
		return c.send(req)
	})
}

// acknowledge returns a response without passing the request to etcd.
func acknowledge[Q, R proto.Message](respond func(*seed) R) effect {
	return around(func(c call[Q, R]) (R, error) {
		if c.act() {
			return respond(c.seed), nil
		}
		return c.send(c.req)
	})
}

// streamOf wraps every stream of one method.
func streamOf(method string, wrap func(*seed, grpc.ServerStream) grpc.ServerStream) effect {
	return effect{stream: func(s *seed, called string, stream grpc.ServerStream) grpc.ServerStream {
		if called == method {
			return wrap(s, stream)
		}
		return stream
	}}
}

// streamed falsifies the requests or the responses of a streaming method,
// whichever have type M.
func streamed[M proto.Message](method string, edit func(M)) effect {
	return streamOf(method, func(s *seed, stream grpc.ServerStream) grpc.ServerStream {
		return &editedStream[M]{stream, s, edit}
	})
}

type editedStream[M proto.Message] struct {
	grpc.ServerStream
	seed *seed
	edit func(M)
}

func (s *editedStream[M]) SendMsg(out any) error {
	if message, ok := out.(M); ok {
		if changed, differs := edited(message, s.edit); differs && s.seed.act() {
			out = changed
		}
	}
	return s.ServerStream.SendMsg(out)
}

func (s *editedStream[M]) RecvMsg(in any) error {
	err := s.ServerStream.RecvMsg(in)
	if message, ok := in.(M); ok && err == nil {
		if _, differs := edited(message, s.edit); differs && s.seed.act() {
			s.edit(message)
		}
	}
	return err
}

// withoutLast removes the last of several elements. It keeps a single element,
// so that the result stays plausible.
func withoutLast[T any](list []T) []T {
	if len(list) < 2 {
		return list
	}
	return slices.Clip(list[:len(list)-1])
}

// corrupt changes one bit of a value that is not empty.
func corrupt(value []byte) {
	if len(value) > 0 {
		value[len(value)/2] ^= 1
	}
}

// justAfter is the smallest key above a key.
func justAfter(key []byte) []byte {
	return append(slices.Clone(key), 0)
}

// isFromKey reports whether a range end means "all keys from the start key".
func isFromKey(end []byte) bool {
	return len(end) == 1 && end[0] == 0
}

// inclusive moves a range end so that the range includes it.
func inclusive(end []byte) []byte {
	if len(end) == 0 || isFromKey(end) {
		return end
	}
	return justAfter(end)
}
