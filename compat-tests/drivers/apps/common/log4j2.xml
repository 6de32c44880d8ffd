<Configuration>
  <Appenders>
    <Console name="log" target="SYSTEM_ERR"><PatternLayout pattern="%d %p %c{1} - %m%n%ex"/></Console>
  </Appenders>
  <Loggers>
    <Root level="info"><AppenderRef ref="log"/></Root>
  </Loggers>
</Configuration>
