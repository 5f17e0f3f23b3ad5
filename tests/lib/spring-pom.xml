<!-- Spring Boot with Spring Kafka. scripts/deps copies the jars into .deps/spring for the full check. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>holdfast</groupId>
  <artifactId>spring-jars</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-kafka</artifactId><version>4.2.1</version>
    </dependency>
  </dependencies>
</project>
