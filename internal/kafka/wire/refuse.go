package wire

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// identities are the fields that a response copies from the request.
var identities = []string{"Topic", "TopicID", "Partition", "ResourceType", "ResourceName", "Group"}

// Refuse builds a response that rejects an entire request. It fills in every error code and error message field, both
// at the top level and for each item.
func Refuse(request kmsg.Request, err *kerr.Error) kmsg.Response {
	response := request.ResponseKind()
	refuse(reflect.ValueOf(response).Elem(), reflect.ValueOf(request).Elem(), err)
	refuseLists(response, request, err)
	return response
}

func refuse(response, request reflect.Value, err *kerr.Error) {
	for i := range response.NumField() {
		name, to := response.Type().Field(i).Name, response.Field(i)
		from := request.FieldByName(name)
		switch {
		case name == "ErrorCode":
			to.SetInt(int64(err.Code))
		case name == "ErrorMessage":
			to.Set(reflect.ValueOf(&err.Description))
		case !from.IsValid():
		case slices.Contains(identities, name) && to.Type() == reflect.PointerTo(from.Type()):
			name := reflect.New(from.Type())
			name.Elem().Set(from)
			to.Set(name)
		case slices.Contains(identities, name):
			to.Set(from)
		case from.Kind() == reflect.Slice && hasErrors(to.Type()):
			to.Set(refuseItems(to.Type(), name, from, err))
		}
	}
}

// hasErrors reports whether a field is a list of items that can have an error each.
func hasErrors(list reflect.Type) bool {
	if list.Kind() != reflect.Slice || list.Elem().Kind() != reflect.Struct {
		return false
	}
	for i := range list.Elem().NumField() {
		if f := list.Elem().Field(i); f.Name == "ErrorCode" || hasErrors(f.Type) {
			return true
		}
	}
	return false
}

func refuseItems(list reflect.Type, name string, request reflect.Value, err *kerr.Error) reflect.Value {
	items := reflect.MakeSlice(list, request.Len(), request.Len())
	for i := range request.Len() {
		item, asked := items.Index(i), request.Index(i)
		item.Addr().Interface().(interface{ Default() }).Default()
		if asked.Kind() != reflect.Struct { // Partitions []int32 in the request becomes the field Partition of each item
			item.FieldByName(strings.TrimSuffix(name, "s")).Set(asked)
			asked = reflect.ValueOf(struct{}{})
		}
		refuse(item, asked, err)
	}
	return items
}

// Errorf returns a copy of err with a custom description, which is sent to the client as the error message.
func Errorf(err *kerr.Error, format string, args ...any) *kerr.Error {
	described := *err
	described.Description = *Messagef(format, args...)
	return &described
}

// Messagef formats an error message, and cuts it to the longest string that a response can hold. Use it, or [Errorf], for
// every message that quotes a request.
func Messagef(format string, args ...any) *string {
	text := fmt.Sprintf(format, args...)
	return new(text[:min(len(text), math.MaxInt16)])
}

// ErrorOf returns a response's error, or nil. If the response has only per-item error codes, it uses the first item's.
func ErrorOf(response kmsg.Response) *kerr.Error {
	if code := errorField(response, "ErrorCode"); code.IsValid() {
		return kerr.TypedErrorForCode(int16(code.Int()))
	}
	return nil
}

// MessageOf returns the message that accompanies the error of [ErrorOf], or nil.
func MessageOf(response kmsg.Response) *string {
	if message := errorField(response, "ErrorMessage"); message.IsValid() {
		return message.Interface().(*string)
	}
	return nil
}

// errorField returns a field of the response or, failing that, of its first item.
func errorField(response kmsg.Response, name string) reflect.Value {
	value := reflect.ValueOf(response).Elem()
	field := value.FieldByName(name)
	for i := 0; !field.IsValid() && i < value.NumField(); i++ {
		if list := value.Field(i); list.Kind() == reflect.Slice && list.Len() > 0 && list.Index(0).Kind() == reflect.Struct {
			field = list.Index(0).FieldByName(name)
		}
	}
	return field
}

// Code returns err's numeric code, or 0 if err is nil.
func Code(err *kerr.Error) int16 {
	if err == nil {
		return 0
	}
	return err.Code
}
