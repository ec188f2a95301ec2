# Run one broker, whose clients are on the same machine:
#
#   docker build -t leat .
#   docker run -v leat:/data -p 127.0.0.1:9092:9092 leat
#
# docs/operations/install.md shows more.

# The builder runs on this machine's platform and compiles for the platform of the image.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
ENV GOTOOLCHAIN=go1.27.3
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
# This includes .git, from which Go takes the version.
COPY . .
ARG TARGETOS TARGETARCH
RUN mkdir /data && CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH go build -trimpath -ldflags=-s -o /leat .

FROM busybox:1.37-musl
COPY --from=build /leat /bin/leat
COPY LICENSE /
# A new volume takes its owner from this directory.
COPY --from=build --chown=65532:65532 /data /data
# For the key of a cluster, which docs/operations/compose.yaml creates at the first start. A key in the image would be public.
COPY --from=build --chown=65532:65532 /data /etc/leat
USER 65532:65532
VOLUME /data
EXPOSE 9092
HEALTHCHECK --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:9644/readyz"]
# The broker is process 1 and gets the SIGTERM of `docker stop`.
ENTRYPOINT ["leat"]
CMD ["broker", "--data-dir", "/data/leat", "--listen", "0.0.0.0:9092", "--advertise", "127.0.0.1:9092"]
