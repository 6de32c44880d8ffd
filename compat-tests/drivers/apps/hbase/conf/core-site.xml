<configuration>
  {{security}}
</configuration>
