# shellcheck shell=bash
# What the suite `switch` adds to an Apache server: the JMX exporter, and the AdminServer before 3.10.

for version in 0.20.0 1.0.1; do
    jars "the JMX exporter" $version pom-exporter.xml jars-exporter-$version exporter.version
done
jars "Apache's AdminServer" 9.4.56.v20240826 pom-admin-3.8.xml jars-admin-3.8 jetty.version
