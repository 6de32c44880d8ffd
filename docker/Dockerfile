# Oxkeeper alone in an image: one static binary, no shell, no libraries.
#
#   docker build -f docker/Dockerfile -t oxkeeper .
#
# The variables, paths, ports, commands and the user are those of the official image of ZooKeeper.
# Without a shell, java.env and zookeeper-env.sh may only assign variables; a line that does more is
# refused by name.
FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
# The target is named so that the flag is not for build scripts and macros too. A static glibc looks
# names up in /etc/hosts and by DNS, and in none of the other places nsswitch.conf can name.
ENV RUSTFLAGS="-C target-feature=+crt-static"
RUN target="$(rustc -vV | sed -n 's/^host: //p')" \
    && cargo build --release --locked --target "$target" -p oxkeeper \
    && mkdir -p /image/conf /image/data /image/datalog /image/logs /image/tmp \
    && cp "target/$target/release/oxkeeper" /image/oxkeeper \
    # Any user may run the image (--user), and finds folders that it can write.
    && chmod 1777 /image/conf /image/data /image/datalog /image/logs /image/tmp \
    # What `docker exec` calls by name, and health checks written for the official image.
    && mkdir -p /image/usr/local/bin \
    && for script in zkServer.sh zkCli.sh zkCleanup.sh; do \
           ln -s /oxkeeper "/image/usr/local/bin/$script"; \
       done

FROM scratch
COPY --from=build --chown=1000:1000 /image/ /
ENV ZOO_CONF_DIR=/conf \
    ZOO_DATA_DIR=/data \
    ZOO_DATA_LOG_DIR=/datalog \
    ZOO_LOG_DIR=/logs \
    ZOOCFGDIR=/conf
USER 1000:1000
VOLUME ["/data", "/datalog", "/logs"]
# Clients, followers, election, AdminServer.
EXPOSE 2181 2888 3888 8080
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s \
    CMD ["/oxkeeper", "status"]
ENTRYPOINT ["/oxkeeper", "container-entrypoint"]
CMD ["zkServer.sh", "start-foreground"]
